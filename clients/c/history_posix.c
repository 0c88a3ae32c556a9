#include "clients/c/history_posix.h"

#include <inttypes.h>

#include "clients/c/settle_posix.h"
#include "clients/protocol/fields.h"

enum {
    ANSWER_MS = 2000,
};

/* Only batch readers store a number, and their directories are private. */
static const char *advice_for(const struct sink_dir *dir)
{
    return dir->suffix != NULL
                   ? "so it has lost its commit history; start again with a new directory"
                   : "so it has lost its commit history; start again with a new directory, and if "
                     "your program stores the last batch number, reset it";
}

static int fail_behind(
        const struct sink_dir *dir, uint64_t latest, uint64_t decided, struct error *err)
{
    if (dir->suffix == NULL) {
        return error_set(err, ERR_INVALID,
                "batches up to %" PRIu64
                " were already processed, but the cluster is only at epoch %" PRIu64 ", %s",
                latest, decided, advice_for(dir));
    }
    return error_set(err, ERR_INVALID,
            "%.200s has received epoch %" PRIu64 ", but the cluster is only at epoch %" PRIu64
            ", %s",
            dir->path, latest, decided, advice_for(dir));
}

/* The node's latest epoch, `decided`, is below that of the directory. */
static int probe(struct history *h, const struct sink_dir *dir, const char *socket, uint64_t latest,
        uint64_t decided, struct error *err)
{
    uint64_t now_ms = client_now_ms();

    if (h->wanted != 0 && decided >= h->wanted) {
        h->wanted = 0;
        h->answered++;
        h->probe_ms = now_ms + HISTORY_PAUSE_MS;
    }
    if (h->answered >= HISTORY_PROBES) {
        return fail_behind(dir, latest, decided, err);
    }
    if (now_ms >= h->probe_ms) {
        h->wanted = decided + 1;
        (void)settle_ask(socket, &(struct commit_file){.epoch = h->wanted}, ANSWER_MS,
                &(struct settle_answer){0});
    }
    return error_set(err, HISTORY_UNKNOWN,
            "waiting for the node to catch up: %.200s is at epoch %" PRIu64
            ", but the node only knows epoch %" PRIu64
            "; weft health shows whether the cluster can commit",
            dir->path, latest, decided);
}

/* An epoch that is too old for the node's log contradicts nothing. */
static int check_cut(const struct sink_dir *dir, const char *socket,
        const struct commit_file *marker, struct error *err)
{
    struct settle_answer answer;

    if (!settle_ask(socket, marker, ANSWER_MS, &answer) ||
            (answer.outcome == SHUFFLE_OUTCOME_UNKNOWN && !answer.is_dropped)) {
        return error_set(err, HISTORY_UNKNOWN,
                "waiting for the node to report the outcome of epoch %" PRIu64, marker->epoch);
    }
    if (answer.outcome == SHUFFLE_OUTCOME_ABORTED) {
        return error_set(err, ERR_INVALID,
                "%.200s has received epoch %" PRIu64
                ", but the cluster has a different commit with that number, %s",
                dir->path, marker->epoch, advice_for(dir));
    }
    return HISTORY_MATCHES;
}

int history_check(struct history *h, struct sink_dir *dir, const char *socket,
        const struct client_answer *answer, uint64_t processed, struct error *err)
{
    struct commit_file marker;
    uint64_t decided;
    uint64_t latest;

    /* A node without a data directory commits nothing, and one of release 0.2 does not report its
     * latest epoch. */
    if (!fields_digits(answer->json, "decided", &decided)) {
        return HISTORY_MATCHES;
    }
    if (sink_dir_read_latest(dir, &marker, err) != 0) {
        return ERR_IO;
    }
    latest = processed > dir->highest_epoch ? processed : dir->highest_epoch;
    latest = marker.epoch > latest ? marker.epoch : latest;
    if (decided < latest) {
        return probe(h, dir, socket, latest, decided, err);
    }
    *h = (struct history){0};
    return marker.epoch == 0 ? HISTORY_MATCHES : check_cut(dir, socket, &marker, err);
}
