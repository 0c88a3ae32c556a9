#include "node/monitor/health/slow_disks.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/commit/state/participants.h"
#include "shuffle/stream/report.h"

enum {
    NAMED_MAX = 5,
    IDS_BYTES = NAMED_MAX * sizeof(", 18446744073709551615"),
};

uint64_t node_describe_slow_disks(const struct node *n, char text[static NODE_SLOW_DISKS_BYTES])
{
    char ids[IDS_BYTES] = "";
    size_t size = 0;
    size_t count = 0;
    uint64_t first = 0;

    for (size_t i = 0; i <= n->commit.members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(&n->commit, i);

        if (entry->is_member && entry->facts.live && entry->facts.epochs.has_slow_disk &&
                ++count <= NAMED_MAX) {
            first = first == 0 ? entry->facts.id : first;
            size += (size_t)snprintf(ids + size, sizeof(ids) - size, "%s%" PRIu64,
                    size == 0 ? "" : ", ", entry->facts.id);
        }
    }
    (void)snprintf(text, NODE_SLOW_DISKS_BYTES,
            count == 1 ? "the disk of node %s%s is slow" : "the disks of nodes %s%s are slow", ids,
            count > NAMED_MAX ? " and others" : "");
    return first;
}

static bool find_slow_sink(const struct node *n, struct shuffle_stage_info *stage)
{
    while (shuffle_streams_next_stage(&n->streams, stage)) {
        if (stage->has_slow_sink) {
            return true;
        }
    }
    return false;
}

void node_mention_slow_disks(const struct node *n, struct error *reason)
{
    struct shuffle_stage_info stage = {.stage = NULL};
    char disks[NODE_SLOW_DISKS_BYTES];
    size_t size;

    if (reason == NULL) {
        return;
    }
    if (node_describe_slow_disks(n, disks) != 0) {
        size = strlen(reason->text);
        (void)snprintf(reason->text + size, sizeof(reason->text) - size, "; %s", disks);
    }
    if (find_slow_sink(n, &stage)) {
        size = strlen(reason->text);
        (void)snprintf(reason->text + size, sizeof(reason->text) - size,
                "; the sink of stage %.*s is slow to write to its disk", (int)stage.name.size,
                (const char *)stage.name.data);
    }
}
