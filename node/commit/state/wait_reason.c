#include "node/commit/state/wait_reason.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

/* Each text follows the words "waiting for node N". */
static const char *const wait_texts[] = {
        [COMMIT_WAIT_DISK_FAILING] = ", which cannot write to its node.data_dir; check that disk",
        [COMMIT_WAIT_NODE_SILENT] =
                ", which is not responding; weft health on that node may show why",
        [COMMIT_WAIT_LEADER_SILENT] = ", the leader, which is not responding",
        [COMMIT_WAIT_SINK_SILENT] = ", which has a sink and is not responding",
        [COMMIT_WAIT_NODE_UNABLE] =
                ", which cannot commit: it has no node.data_dir, or runs an older version of Weft",
        [COMMIT_WAIT_NAMES_UNSUPPORTED] =
                " to be upgraded: its version of Weft does not support named sources",
        [COMMIT_WAIT_PARTITIONS_UNSUPPORTED] =
                " to be upgraded: its version of Weft does not support partitions",
};

void commit_wait_reason_describe(struct commit_wait wait, char text[static STAGE_REASON_BYTES])
{
    assert(wait.reason != COMMIT_WAIT_NONE);
    (void)snprintf(text, STAGE_REASON_BYTES, "waiting for node %" PRIu64 "%s", wait.node,
            wait_texts[wait.reason]);
}

void commit_wait_reason_add(
        struct stage_reasons *waits, struct bytes stage, struct commit_wait wait)
{
    char text[STAGE_REASON_BYTES];

    commit_wait_reason_describe(wait, text);
    stage_reasons_add(waits, stage, "%s", text);
}
