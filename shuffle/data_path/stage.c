#include "shuffle/data_path/stage.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/list.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/context.h"
#include "shuffle/tables/stage_reasons.h"
#include "shuffle/data_path/network.h"

enum {
    /* So many unused stages are always kept, so that their last losses can still be reported. */
    UNUSED_KEPT = 256,
};

static size_t stage_bucket(struct bytes name)
{
    return (size_t)hash_xxh3(name) % SHUFFLE_STAGE_BUCKETS;
}

struct shuffle_stage *shuffle_stage_find(const struct shuffle_streams *st, struct bytes name)
{
    struct shuffle_stage *stage = st->stage_buckets[stage_bucket(name)];

    while (stage != NULL && !bytes_equal_text(name, stage->name)) {
        stage = stage->next_in_bucket;
    }
    return stage;
}

void shuffle_stage_add(struct shuffle_streams *st, struct shuffle_stage *stage)
{
    size_t at = stage_bucket(bytes_text(stage->name));

    if (st->last_stage == NULL) {
        st->last_stage = stage;
        LIST_INSERT_AT(&st->stages, stage);
    } else {
        LIST_INSERT_AT(st->last_stage->at, stage);
        st->stages_count++;
    }
    stage->next_in_bucket = st->stage_buckets[at];
    st->stage_buckets[at] = stage;
    st->exactly_once->stage_added(stage);
}

static bool is_unused(const struct shuffle_stage *stage)
{
    return stage->sink == NULL && stage->sources_count == 0;
}

void shuffle_stage_note_use(struct shuffle_streams *st, struct shuffle_stage *stage)
{
    if (is_unused(stage) && stage != st->last_stage) {
        shuffle_agenda_add(st, SHUFFLE_AGENDA_UNUSED, stage);
        shuffle_agenda_remove(st, SHUFFLE_AGENDA_TIMED, stage);
    } else {
        shuffle_agenda_remove(st, SHUFFLE_AGENDA_UNUSED, stage);
    }
}

void shuffle_stage_remove(struct shuffle_streams *st, struct shuffle_stage *stage)
{
    assert(is_unused(stage) && stage != st->last_stage);
    for (enum shuffle_agenda_list list = 0; list < SHUFFLE_AGENDA_LISTS; list++) {
        shuffle_agenda_remove(st, list, stage);
    }
    LIST_REMOVE_AT(stage);
    st->stages_count--;
    LIST_UNLINK(shuffle_stage, &st->stage_buckets[stage_bucket(bytes_text(stage->name))], stage,
            next_in_bucket);
    st->exactly_once->stage_removed(stage);
    free(stage->pairs.items);
    free(stage);
}

static void make_room(struct shuffle_streams *st)
{
    while (st->stages_count >= SHUFFLE_STAGES_MAX &&
            st->agenda.counts[SHUFFLE_AGENDA_UNUSED] > UNUSED_KEPT) {
        shuffle_stage_remove(st, shuffle_agenda_next(st, SHUFFLE_AGENDA_UNUSED, NULL));
    }
}

struct shuffle_stage *shuffle_stage_of(struct shuffle_streams *st, struct bytes name)
{
    struct shuffle_stage *stage = shuffle_stage_find(st, name);

    if (stage != NULL) {
        stage->is_forgotten = false;
        return stage;
    }
    make_room(st);
    stage = xcalloc(1, sizeof(*stage));
    memcpy(stage->name, name.data, name.size);
    shuffle_stage_add(st, stage);
    shuffle_stage_note_use(st, stage);
    return stage;
}

void shuffle_stage_forget(struct shuffle_streams *st, struct bytes name)
{
    struct shuffle_stage *stage = shuffle_stage_find(st, name);

    if (stage != NULL) {
        stage->is_forgotten = stage->sink == NULL;
        shuffle_stage_request_recheck(st, stage);
    }
}

void shuffle_stage_close_all(struct shuffle_streams *st)
{
    while (st->stages->next != NULL) {
        shuffle_stage_remove(st, st->stages);
    }
    /* The last stage, `laminar`, is embedded in another struct. */
    st->exactly_once->stage_removed(st->stages);
}

/* ---- waiting ---- */

bool shuffle_stage_why_no_epochs(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, struct shuffle_reason *why)
{
    const struct stage_reason *reason =
            stage_reasons_find(&st->without_epochs, bytes_text(stage->name));
    int room;

    if (reason == NULL) {
        return false;
    }
    room = (int)(STAGE_REASON_BYTES - sizeof(" (stage )") - strlen(stage->name));
    return shuffle_reason_set(why, reason->code, reason->node, "%.*s (stage %s)",
            (int)reason->text.size < room ? (int)reason->text.size : room,
            (const char *)reason->text.data, stage->name);
}

const struct stage_reason *shuffle_stage_storage_fault(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    const struct stage_reason *fault =
            stage_reasons_find(&st->sink_faults, bytes_text(stage->name));

    return fault != NULL && fault->node != 0 ? fault : NULL;
}

bool shuffle_stage_is_long_stalled(
        const struct shuffle_streams *st, const struct shuffle_stage *stage)
{
    const struct stage_reason *wait = stage_reasons_find(&st->waits, bytes_text(stage->name));

    return wait != NULL && st->now_ms >= wait->since_ms + SHUFFLE_STALLED_REPORT_MS;
}

/* The messages that explain why a running stage is stalled or cannot commit. $S stands for the
 * stage, $N for the node that is being waited for, and $L for the local node. */
static const char *const texts[] = {
        [SHUFFLE_WAIT_SINK_LOST] = "waiting for a new sink: the sink on node $N has exited or "
                                   "detached; its own messages, or weft info there, show why",
        [SHUFFLE_WAIT_NOT_COMMITTING] =
                "waiting for node $N, which is not taking part in commits at the moment",
        [SHUFFLE_WAIT_DISCONNECTED] = "waiting for a connection between nodes $L and $N",
        [SHUFFLE_WAIT_RESENDING] =
                "waiting for node $N to resend the records of a lost sink to the other sinks",
        [SHUFFLE_WAIT_SINK_SYNCING] =
                "waiting for the sink on node $N to write its records to disk",
        [SHUFFLE_WAIT_SOURCE_UNMARKED] =
                "waiting for a source on node $N to reach the commit point",
        [SHUFFLE_WAIT_OTHER_HANDLE] = "the peer on node $N " SHUFFLE_OTHER_HANDLE_TEXT,
        [SHUFFLE_WAIT_SINK_NOT_READING] =
                "waiting for the sink of stage $S on node $N, which is not reading its records",
        [SHUFFLE_WAIT_SINK_UNREACHABLE] =
                "waiting for a connection to node $N, which has a sink of stage $S",
        [SHUFFLE_WAIT_ROTATION] = "waiting for a checkpoint that moves stage $S to other sinks",
        [SHUFFLE_WAIT_NEW_SINKS] = "waiting for the new sinks of stage $S to respond",
        [SHUFFLE_WAIT_BUFFER_FULL] = "waiting for a sink on node $N, whose buffer is full",
        [SHUFFLE_WAIT_NODE_NOT_ACCEPTING] = "waiting for node $N, which is not accepting records",
};

bool shuffle_stage_describe_wait(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, enum shuffle_reason_code code, uint64_t node,
        struct shuffle_reason *why)
{

    if (code == SHUFFLE_WAIT_NETWORK_FULL) {
        return shuffle_network_describe(st, SHUFFLE_PATH_FULL, node, why);
    }
    assert(code < COUNT_OF(texts) && texts[code] != NULL);
    why->code = (uint8_t)code;
    /* Do not blame a node for a missing connection, because either end may be at fault. */
    why->node = code == SHUFFLE_WAIT_DISCONNECTED ? 0 : node;
    why->text[0] = '\0';
    for (const char *at = texts[code]; *at != '\0'; at++) {
        if (*at != '$') {
            format_append(why->text, STAGE_REASON_BYTES, "%c", *at);
        } else if (*++at == 'S') {
            format_append(why->text, STAGE_REASON_BYTES, "%s", stage->name);
        } else {
            format_append(
                    why->text, STAGE_REASON_BYTES, "%" PRIu64, *at == 'N' ? node : st->options.id);
        }
    }
    return true;
}
