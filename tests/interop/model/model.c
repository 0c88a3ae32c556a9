/* How fast news and deaths travel, and what that costs.
 *
 *     interop_model NODES LOSS_PERCENT SEED VERSION
 *
 * A cluster of whole Weft nodes in the simulator: an interval of 300 ms, delays
 * of 1 to 20 ms, every datagram lost with the same chance, node 1 the seed of
 * all, no keys but the probes and a node's own; exchanges are opened in V0 or
 * V1, as the version says. It is left alone for 30 s, and then
 *
 *   bytes, messages   a node and a second, over 15 s; what is lost was sent
 *   convergence       from a write to its copy on the last node
 *   detection         a node that is gone, until it is live for an observer no
 *                     more: a sample for each observer
 *   false deaths      of others, while that was waited for
 *
 * are measured and printed, a JSON object a line. tests/interop/virtual/model.rs
 * measures the same of real chitchat nodes, and tests/interop/compare.py prints
 * both beside each other. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "tests/sim/harness.h"

enum {
    INTERVAL_MS = 300,
    DELAY_MIN_MS = 1,
    DELAY_MAX_MS = 20,
    WARM_UP_MS = 30000,
    TRAFFIC_MS = 15000,
    PROBES = 20,
    PROBE_GAP_MS = 700,
    KILLS = 2,
    WAIT_MIN_MS = 60000,
    LOOK_MS = 5,
    NODES_MAX = 1000,
};

struct model {
    struct world *w;
    struct prng chance;
    size_t nodes;
    uint64_t loss_percent;
    uint64_t version;
    bool is_up[NODES_MAX + 1];
    double samples[KILLS * NODES_MAX];
    size_t sample_count;
};

static int compare_samples(const void *a, const void *b)
{
    double x = *(const double *)a;
    double y = *(const double *)b;

    return (x > y) - (x < y);
}

static double sample_at(const struct model *m, double share)
{
    return m->samples[(size_t)((double)(m->sample_count - 1) * share)];
}

/* Prints the samples, and forgets them. */
static void print(struct model *m, const char *what, const char *unit)
{
    qsort(m->samples, m->sample_count, sizeof(m->samples[0]), compare_samples);
    printf("{\"who\":\"weft\",\"nodes\":%zu,\"loss\":%" PRIu64
           ",\"what\":\"%s\",\"unit\":\"%s\",\"samples\":%zu,\"p50\":%.1f,"
           "\"p99\":%.1f,\"max\":%.1f}\n",
            m->nodes, m->loss_percent, what, unit, m->sample_count, sample_at(m, 0.5),
            sample_at(m, 0.99), sample_at(m, 1.0));
    m->sample_count = 0;
}

static void add(struct model *m, double sample)
{
    m->samples[m->sample_count++] = sample;
}

static void measure_traffic(struct model *m)
{
    struct world_traffic before = world_traffic(m->w, 0);
    double share = (double)m->nodes * TRAFFIC_MS / 1000.0;
    struct world_traffic after;

    world_run(m->w, TRAFFIC_MS);
    after = world_traffic(m->w, 0);
    add(m, (double)(after.bytes - before.bytes) / share);
    print(m, "bytes", "B/s");
    add(m, (double)(after.packets - before.packets) / share);
    print(m, "messages", "1/s");
}

/* ---- convergence -------------------------------------------------------- */

static bool all_have(struct model *m, uint64_t writer, const char *key)
{
    for (uint64_t node = 1; node <= m->nodes; node++) {
        if (world_get(m->w, node, writer, key) == NULL) {
            return false;
        }
    }
    return true;
}

static void measure_convergence(struct model *m)
{
    for (size_t probe = 0; probe < PROBES; probe++) {
        uint64_t writer = 1 + prng_below(&m->chance, m->nodes);
        uint64_t began_ms = world_now_ms(m->w);
        char key[32];

        snprintf(key, sizeof(key), "key-%zu", probe);
        world_set(m->w, writer, key, "x");
        while (!all_have(m, writer, key) && world_now_ms(m->w) - began_ms <= WAIT_MIN_MS) {
            world_run(m->w, LOOK_MS);
        }
        add(m, (double)(world_now_ms(m->w) - began_ms));
        world_run(m->w, PROBE_GAP_MS);
    }
    print(m, "convergence", "ms");
}

/* ---- detection ---------------------------------------------------------- */

static void wait_until_all_miss(struct model *m, uint64_t victim)
{
    uint64_t began_ms = world_now_ms(m->w);
    size_t waiting = 0;
    bool waits[NODES_MAX + 1];

    for (uint64_t node = 1; node <= m->nodes; node++) {
        waits[node] = m->is_up[node];
        waiting += waits[node] ? 1 : 0;
    }
    while (waiting > 0) {
        uint64_t ms = world_now_ms(m->w) - began_ms;

        for (uint64_t node = 1; node <= m->nodes; node++) {
            if (waits[node] && (ms > WAIT_MIN_MS || !world_is_live(m->w, node, victim))) {
                waits[node] = false;
                waiting--;
                add(m, (double)ms);
            }
        }
        world_run(m->w, LOOK_MS);
    }
}

static void measure_detection(struct model *m)
{
    world_reset_false_deaths(m->w);
    for (size_t kill = 0; kill < KILLS; kill++) {
        uint64_t victim;

        do {
            victim = 2 + prng_below(&m->chance, m->nodes - 1);
        } while (!m->is_up[victim]);
        m->is_up[victim] = false;
        world_apply(m->w, victim, WORLD_LOSE);
        wait_until_all_miss(m, victim);
    }
    print(m, "detection", "ms");
    add(m, (double)world_false_deaths(m->w));
    print(m, "false deaths", "");
}

static void open_in_v0(struct node_options *options)
{
    options->gossip.protocol = GOSSIP_PROTOCOL_V0;
}

static void open_in_v1(struct node_options *options)
{
    options->gossip.protocol = GOSSIP_PROTOCOL_V1;
}

static void run(struct model *m, uint64_t seed)
{
    prng_init(&m->chance, seed);
    for (uint64_t node = 1; node <= m->nodes; node++) {
        m->is_up[node] = true;
    }
    m->w = world_open(&(struct world_options){.nodes = m->nodes,
            .seed = seed,
            .seeds = 1,
            .link = {.loss = (double)m->loss_percent / 100,
                    .delay_us = DELAY_MIN_MS * 1000,
                    .jitter_us = (DELAY_MAX_MS - DELAY_MIN_MS) * 1000},
            .node_template =
                    harness_settings(INTERVAL_MS, m->version == 1 ? open_in_v1 : open_in_v0)});
    world_run(m->w, WARM_UP_MS);
    measure_traffic(m);
    measure_convergence(m);
    measure_detection(m);
    world_free(m->w);
}

int main(int count, char **words)
{
    static const char usage[] = "usage: interop_model NODES LOSS_PERCENT SEED VERSION\n";
    uint64_t numbers[4] = {0};
    struct model *model;

    for (int i = 1; i < 5; i++) {
        if (count != 5 || !bytes_to_u64(bytes_text(words[i]), &numbers[i - 1])) {
            fputs(usage, stderr);
            return 2;
        }
    }
    if (numbers[0] <= KILLS || numbers[0] > NODES_MAX || numbers[1] > 99 || numbers[3] > 1) {
        fputs(usage, stderr);
        return 2;
    }
    model = calloc(1, sizeof(*model));
    assert(model != NULL);
    model->nodes = (size_t)numbers[0];
    model->loss_percent = numbers[1];
    model->version = numbers[3];
    run(model, numbers[2]);
    free(model);
    return 0;
}
