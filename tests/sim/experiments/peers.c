/* Peers under random faults (P27 and P28). The sample is the time from the end of the last fault
 * until every peer has reached every other, or has made progress again. */
#include "tests/sim/experiments/experiment.h"
#include "tests/sim/peers/faults.h"
#include "tests/sim/peers/streaming.h"

enum {
    FAULTS = 4,
};

static void run_peers(struct trial *t)
{
    struct peer_faults f;
    struct world_options options = peer_faults_choose(&f, trial_chance(t), trial_row(t)->nodes);

    peer_faults_run(&f, trial_world(t, &options), FAULTS);
    trial_measure(t, (double)f.recovery_ms);
    for (size_t i = 0; i < PEER_EVENTS; i++) {
        trial_count(t, i, f.counts[i]);
    }
}

static void run_streaming(struct trial *t)
{
    struct streaming s;
    struct world_options options = streaming_choose(&s, trial_chance(t), trial_row(t)->nodes);

    streaming_run(&s, trial_world(t, &options), FAULTS);
    trial_measure(t, (double)s.recovery_ms);
    for (size_t i = 0; i < STREAMING_EVENTS; i++) {
        trial_count(t, i, s.counts[i]);
    }
}

static const struct experiment_row streaming_rows[] = {
        {"or fewer nodes, 4 to 8 leaves and faults", 4, 0, 0, STREAMING_LIMIT_MS, 30, false},
};

static const struct experiment_row rows[] = {
        {"or fewer nodes, 4 to 8 faults", 4, 0, 0, PEER_RECOVERY_MS, 30, false},
};

const struct experiment peer_experiments[] = {
        {.name = "peers",
                .promise = "P27",
                .claim = "messages between peers arrive in order and at most once, every gap is "
                         "reported, and a healthy pair loses nothing",
                .unit = "ms",
                .share = 1,
                .run = run_peers,
                .events = peer_event_names,
                .events_count = PEER_EVENTS,
                EXPERIMENT_ROWS(rows)},
        {.name = "streaming",
                .promise = "P28",
                .claim = "peers align barriers in bounded memory, no mesh, ring, relay or pair of "
                         "shuffles hangs, and a peer that leaves loses nothing",
                .unit = "ms",
                .share = 1,
                .run = run_streaming,
                .events = streaming_event_names,
                .events_count = STREAMING_EVENTS,
                EXPERIMENT_ROWS(streaming_rows)},
        {.name = NULL},
};
