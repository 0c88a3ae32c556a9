#include "node/admission/last_commit.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "node/admission/destination_entries.h"
#include "node/core/cluster/member_view.h"

enum {
    PUBLISH_MS = 500, /* A commit is stored at once only after this pause, to spare the disk. */
    VALUE_BYTES = 3 * sizeof("18446744073709551615") + NODE_DATABASE_BYTES,
};

static bool set_database(struct node_last_commit *last, struct bytes database)
{
    if (database.size >= sizeof(last->database)) {
        return false;
    }
    if (database.size > 0) {
        memcpy(last->database, database.data, database.size);
    }
    return true;
}

/* Decodes "HISTORY EPOCH CUT DATABASE". An invalid value has epoch 0. */
static struct node_last_commit decode(struct bytes value)
{
    struct node_last_commit last = {.epoch = 0};

    if (!bytes_to_u64(bytes_cut(&value, ' '), &last.history) ||
            !bytes_to_u64(bytes_cut(&value, ' '), &last.epoch) ||
            !bytes_to_u64(bytes_cut(&value, ' '), &last.cut) || !set_database(&last, value)) {
        return (struct node_last_commit){.epoch = 0};
    }
    return last;
}

/* Replaces `last` if the other value is valid and greater. Within one epoch, forgetting wins. */
static void merge(
        const struct node *n, struct node_last_commit *last, struct node_last_commit other)
{
    const struct commit_decided *decided = &n->commit.decided;

    if (other.epoch == 0 || other.epoch < last->epoch ||
            (other.epoch == last->epoch && other.cut != 0)) {
        return;
    }
    if (other.history == decided->roster.history ||
            commit_log_find(&decided->log, other.epoch, other.cut) == SHUFFLE_OUTCOME_COMMITTED) {
        *last = other;
    }
}

struct node_last_commit node_read_last_commit(
        const struct node *n, struct bytes stage, const struct node_destination *d)
{
    struct node_last_commit last = {.epoch = 0};
    char key[NODE_STAGE_KEY_BYTES];

    (void)node_stage_key(NODE_LAST_COMMIT_PREFIX, stage, key);
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        merge(n, &last, decode(node_member_value(n->gossip.members.list[i], key)));
    }
    if (d != NULL) {
        merge(n, &last, d->last_commit);
    }
    return last;
}

void node_note_last_commit(struct node *n, struct node_destination *d, uint64_t epoch, uint64_t cut,
        struct bytes database)
{
    struct node_last_commit noted = {
            .history = n->commit.decided.roster.history, .epoch = epoch, .cut = cut};

    if (!set_database(&noted, database)) {
        return;
    }
    if (d->last_commit.history != noted.history || d->last_commit.epoch < epoch) {
        d->last_commit = noted;
    }
    if (n->now_ms >= d->publish_commit_ms) {
        node_publish_last_commit(n, d);
    }
}

void node_forget_last_commit(struct node *n, struct node_destination *d)
{
    uint64_t epoch = node_read_last_commit(n, bytes_text(d->stage), d).epoch;

    d->last_commit = (struct node_last_commit){.history = n->commit.decided.roster.history,
            .epoch = MAX(epoch, commit_head(&n->commit))};
    node_publish_last_commit(n, d);
}

void node_publish_last_commit(struct node *n, struct node_destination *d)
{
    struct node_last_commit last = node_read_last_commit(n, bytes_text(d->stage), d);
    char key[NODE_STAGE_KEY_BYTES];
    char value[VALUE_BYTES];

    (void)node_stage_key(NODE_LAST_COMMIT_PREFIX, bytes_text(d->stage), key);
    (void)snprintf(value, sizeof(value), "%" PRIu64 " %" PRIu64 " %" PRIu64 " %s",
            n->commit.decided.roster.history, last.epoch, last.cut, last.database);
    if (last.epoch != 0 && !bytes_equal_text(node_member_value(n->gossip.self, key), value)) {
        node_set_destination_entry(n, key, value);
        d->publish_commit_ms = n->now_ms + PUBLISH_MS;
    }
}
