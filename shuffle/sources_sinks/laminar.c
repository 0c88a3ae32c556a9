#include "shuffle/sources_sinks/laminar.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/error.h"
#include "base/text/format.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/member_table.h"
#include "shuffle/wire/record.h"

enum {
    MEMORY_RETRY_MS = 100,
};

static void free_source(struct shuffle_laminar_source *source)
{
    block_list_free(&source->records);
    block_free(source->offered);
}

void shuffle_laminar_close(struct shuffle_streams *st)
{
    struct shuffle_laminar *laminar = st->laminar;

    for (size_t i = 0; i < laminar->links_count; i++) {
        block_list_free(&laminar->links[i].after_cut);
    }
    free(laminar->links);
    for (size_t i = 0; i < laminar->sources_count; i++) {
        free_source(&laminar->sources[i]);
    }
    block_list_free(&laminar->waiting);
    block_list_free(&laminar->after_cut);
}

struct shuffle_laminar_source *shuffle_laminar_find(
        struct shuffle_laminar *laminar, uint32_t client)
{
    for (size_t i = 0; i < laminar->sources_count; i++) {
        if (laminar->sources[i].client == client) {
            return &laminar->sources[i];
        }
    }
    return NULL;
}

void shuffle_laminar_attach(struct shuffle_streams *st, uint32_t client)
{
    struct shuffle_laminar *laminar = st->laminar;

    if (laminar->sources_count == SHUFFLE_LAMINAR_CLIENTS_MAX) {
        shuffle_notify_refused(st, client,
                &(struct shuffle_reason){.code = SHUFFLE_REFUSED_LIMIT,
                        .text = "this node is at its limit of 64 sources for the stage laminar"});
        return;
    }
    laminar->sources[laminar->sources_count++] =
            (struct shuffle_laminar_source){.client = client, .is_reading = true};
    shuffle_notify_ready(st, client, "");
    shuffle_notify_read(st, client, true);
}

/* Returns a block that contains only `part` of a frame, or NULL if there is no memory. If the frame
 * has its own block and ends with that part, the result is that block, and `*own` becomes NULL.
 * Otherwise the result is a copy. */
static struct block *block_of_part(
        struct shuffle_streams *st, struct bytes part, struct block **own)
{
    struct block *block = *own;

    if (block != NULL && part.data + part.size == block_end(block)) {
        block_skip(block, (size_t)(part.data - block_bytes(block).data));
        *own = NULL;
        return block;
    }
    block = block_new(st->options.blocks, part.size);
    if (block != NULL) {
        block_append(block, part);
    }
    return block;
}

/* ---- receiving: from LaminarDB nodes to the sink ---- */

struct shuffle_laminar_link *shuffle_laminar_find_link(
        const struct shuffle_laminar *laminar, uint32_t link)
{
    for (size_t i = 0; i < laminar->links_count; i++) {
        if (laminar->links[i].link == link) {
            return &laminar->links[i];
        }
    }
    return NULL;
}

struct shuffle_laminar_link *shuffle_laminar_link_of(
        struct shuffle_laminar *laminar, uint32_t link, uint64_t node)
{
    struct shuffle_laminar_link *known = shuffle_laminar_find_link(laminar, link);

    if (known == NULL) {
        known = ARRAY_PUSH(laminar->links, laminar->links_count);
        *known = (struct shuffle_laminar_link){.link = link, .node = node};
    }
    return known;
}

struct block_list *shuffle_laminar_open_queue(struct shuffle_laminar *laminar)
{
    const struct shuffle_sink *sink = laminar->stage.sink;

    return sink != NULL && sink->cut.state == SHUFFLE_SINK_CUT_PENDING ? &laminar->after_cut
                                                                       : &laminar->waiting;
}

void shuffle_laminar_unpark(struct shuffle_laminar *laminar)
{
    block_list_move(&laminar->waiting, &laminar->after_cut);
}

/* Queues a record from the link, before or after the cut. */
static void queue_record(
        struct shuffle_streams *st, uint32_t link, uint64_t node, struct block *record)
{
    struct shuffle_laminar *laminar = st->laminar;
    struct shuffle_laminar_link *from = shuffle_laminar_link_of(laminar, link, node);

    from->has_data = true;
    laminar->waiting_bytes += record->size;
    if (from->has_barrier) {
        laminar->held_bytes += record->size;
        block_list_push(&from->after_cut, record);
    } else {
        block_list_push(shuffle_laminar_open_queue(laminar), record);
    }
}

static void set_paused(struct shuffle_streams *st, struct shuffle_laminar *laminar, bool paused)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_LAMINAR_PAUSE, .is_paused = paused};

    if (laminar->is_paused != paused) {
        laminar->is_paused = paused;
        shuffle_streams_emit(st, &action);
    }
}

bool shuffle_streams_on_laminar_data(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t node, const struct shuffle_wire_vnode_data *data, struct block *own)
{
    struct shuffle_laminar *laminar = st->laminar;
    struct block *block = block_of_part(st, data->body, &own);
    uint8_t head[SHUFFLE_LAMINAR_HEAD_BYTES];
    struct writer w = writer_of(head, sizeof(head));

    assert(own == NULL); /* The body is the last part of its frame. */
    st->now_ms = now_ms;
    if (laminar->stage.sink != NULL) {
        shuffle_program_make_due(st, &laminar->stage.sink->program);
    }
    if (block == NULL) {
        laminar->is_out_of_memory = true;
        set_paused(st, laminar, true);
        return false;
    }
    shuffle_record_put_laminar_head(&w, node, data->vnode, data->body.size);
    block_prepend(block, writer_bytes(&w));
    block->records = 1;
    queue_record(st, link, node, block);
    if (laminar->waiting_bytes - laminar->held_bytes >= SHUFFLE_LAMINAR_WAITING_BYTES) {
        set_paused(st, laminar, true);
    }
    return true;
}

/* ---- sending: from sources to LaminarDB nodes ---- */

static void remove_source(struct shuffle_laminar *laminar, struct shuffle_laminar_source *source)
{
    free_source(source);
    *source = laminar->sources[--laminar->sources_count];
}

static void fail_source(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        enum shuffle_fail_code code, const char *text)
{
    st->at_most_once->fail_checkpoint(st, 0, "a source of laminar has failed: %s", text);
    shuffle_notify_fail(st, source->client, source->sent_records, code, text);
    shuffle_notify_close(st, source->client);
    remove_source(st->laminar, source);
}

/* Takes the first record from the list, and separates its head from its
 * body. */
static void next_record(struct shuffle_laminar_source *source)
{
    struct block *block = block_list_pop(&source->records);
    struct shuffle_records records =
            shuffle_records_of(block_bytes(block), SHUFFLE_FORMAT_LAMINAR, SIZE_MAX);
    struct shuffle_record record;
    bool is_there = shuffle_records_next(&records, &record);

    assert(is_there && record.whole.size == block->size);
    source->offered = block;
    source->offered_bytes = block->size;
    source->offered_node = record.node;
    source->offered_vnode = record.vnode;
    block_skip(block, SHUFFLE_LAMINAR_HEAD_BYTES);
}

/* Asks the node to send the offered record, or to report when everything for the latest remote is
 * written. */
static void ask_node(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        enum shuffle_streams_action_type type)
{
    const struct shuffle_streams_action action = {
            .type = type, .client = source->client, .node = source->node};

    source->awaits_result = true;
    source->is_flushing = type == SHUFFLE_STREAMS_LAMINAR_FLUSH;
    shuffle_streams_emit(st, &action);
}

bool shuffle_laminar_fill_offer(
        struct shuffle_laminar *laminar, struct shuffle_streams_action *action)
{
    const struct shuffle_laminar_source *source = shuffle_laminar_find(laminar, action->client);

    if (source == NULL) {
        return false;
    }
    assert(source->awaits_result);
    action->node = source->offered_node;
    action->vnode = source->offered_vnode;
    action->block = source->offered;
    return true;
}

/* Offers the next record, possibly for a second time, finishes the source, or resumes reading its
 * client. Returns true if the source has finished and was freed. A record for another remote waits
 * until everything for the previous remote is written, because losses are counted for one remote
 * only. */
static bool advance_source(struct shuffle_streams *st, struct shuffle_laminar_source *source)
{
    bool is_unwritten = source->node_records > 0 && !source->is_written;

    if (source->awaits_result) {
        return false;
    }
    if (source->offered == NULL && source->records.head != NULL) {
        next_record(source);
    }
    if (source->offered != NULL && (source->offered_node == source->node || !is_unwritten)) {
        ask_node(st, source, SHUFFLE_STREAMS_LAMINAR);
    } else if (is_unwritten && (source->offered != NULL || source->is_drained)) {
        ask_node(st, source, SHUFFLE_STREAMS_LAMINAR_FLUSH);
    } else if (source->is_drained) {
        shuffle_notify_done(st, source->client, source->sent_records);
        remove_source(st->laminar, source);
        return true;
    } else if (!source->is_reading) {
        source->is_reading = true;
        shuffle_notify_read(st, source->client, true);
    }
    return false;
}

/* Counts the offered record as sent. The pool now owns its block. */
static void count_sent(struct shuffle_streams *st, struct shuffle_laminar_source *source)
{
    struct shuffle_laminar *laminar = st->laminar;

    if (source->node != source->offered_node) {
        source->node = source->offered_node;
        source->node_records = 0;
        source->node_since = laminar->stage.records_in;
    }
    source->is_written = false;
    source->node_records++;
    source->sent_records++;
    source->progress_ms = st->now_ms;
    laminar->stage.records_in++;
    laminar->stage.bytes_in += source->offered_bytes;
    source->offered_bytes = 0;
    source->offered = NULL;
}

/* Returns how many of the last `frames` frames on the link certainly came from this source. Any
 * frame that other sources have sent since its first one may be among them. */
static uint64_t min_own_frames(const struct shuffle_laminar *laminar,
        const struct shuffle_laminar_source *source, uint64_t frames)
{
    uint64_t since = laminar->stage.records_in - source->node_since;
    uint64_t others = since - source->node_records;

    frames = frames < since ? frames : since;
    return frames > others ? frames - others : 0;
}

/* Fails a source whose connection has ended, with bounds on the number of frames that it has
 * lost. */
static void fail_lost(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        const struct shuffle_laminar_loss *loss, const char *text)
{
    uint64_t most = source->node_records;
    uint64_t least = min_own_frames(st->laminar, source, loss->unsent_frames);
    uint64_t acked = loss->unacked_frames < most ? most - loss->unacked_frames : 0;
    char counts[3][FORMAT_TEXT_BYTES];
    char known[SHUFFLE_MESSAGE_BYTES] = "";
    char sentence[2 * SHUFFLE_MESSAGE_BYTES];

    if (loss->unacked_frames != UINT64_MAX) {
        (void)snprintf(known, sizeof(known), "; its TCP stack had acknowledged %s of them",
                format_count(acked, counts[2]));
    }
    (void)snprintf(sentence, sizeof(sentence),
            "node %llu: %s: between %s and %s frames may be lost%s",
            (unsigned long long)source->node, text, format_count(least, counts[0]),
            format_count(most, counts[1]), known);
    fail_source(st, source, SHUFFLE_FAIL_NODE_LOST, sentence);
}

void shuffle_laminar_node_lost(struct shuffle_streams *st, uint64_t node,
        const struct shuffle_laminar_loss *loss, const char *text)
{
    struct shuffle_laminar *laminar = st->laminar;
    size_t i = 0;

    while (i < laminar->sources_count) {
        if (laminar->sources[i].node == node && laminar->sources[i].node_records > 0) {
            fail_lost(st, &laminar->sources[i], loss, text);
        } else {
            i++;
        }
    }
}

void shuffle_streams_on_laminar_sent(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t client, int code, const char *text)
{
    struct shuffle_laminar_source *source = shuffle_laminar_find(st->laminar, client);

    st->now_ms = now_ms;
    if (source == NULL) {
        return;
    }
    assert(source->awaits_result);
    source->awaits_result = false;
    if (code == ERR_FULL) {
        return; /* The next turn repeats the action. */
    }
    if (code != 0) {
        fail_source(st, source, SHUFFLE_FAIL_NODE_LOST, text);
        return;
    }
    if (source->is_flushing) {
        source->is_written = true;
    } else {
        count_sent(st, source);
    }
    (void)advance_source(st, source);
}

/* Returns the size of the largest body that fits into a VnodeData frame. */
static size_t body_max(const struct shuffle_streams *st)
{
    return st->options.max_frame_bytes - SHUFFLE_VNODE_HEAD_BYTES;
}

static void fail_too_long(struct shuffle_streams *st, struct shuffle_laminar_source *source)
{
    char number[FORMAT_TEXT_BYTES];
    char most[FORMAT_TEXT_BYTES];
    char text[SHUFFLE_MESSAGE_BYTES];

    (void)snprintf(text, sizeof(text),
            "record %s is longer than the %s bytes that shuffle.max_frame allows on this node",
            format_count(source->read_records + 1, number), format_count(body_max(st), most));
    fail_source(st, source, SHUFFLE_FAIL_NODE_LOST, text);
}

/* Queues the record in a block of its own, and sets `own` to NULL if it is used for that. Returns
 * false if the record is refused, which fails and frees the source. */
static bool keep_record(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        const struct shuffle_record *record, struct block **own)
{
    const struct shuffle_member_entry *known = shuffle_members_find(&st->members, record->node);
    char text[SHUFFLE_MESSAGE_BYTES];
    struct block *block;

    if (record->body.size > body_max(st)) {
        fail_too_long(st, source);
        return false;
    }
    if (record->node == st->options.id || (known != NULL && known->facts.speaks_weft)) {
        (void)snprintf(text, sizeof(text),
                "node %llu is a Weft node, and the stage laminar is only for LaminarDB servers; "
                "send to another stage",
                (unsigned long long)record->node);
        fail_source(st, source, SHUFFLE_FAIL_NODE_LOST, text);
        return false;
    }
    block = block_of_part(st, record->whole, own);
    if (block == NULL) {
        fail_source(st, source, SHUFFLE_FAIL_NODE_LOST,
                "the node's memory budget has no room for a record");
        return false;
    }
    block_list_push(&source->records, block);
    source->read_records++;
    return true;
}

static bool accept_data(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        const struct shuffle_wire_data *data, struct block **own)
{
    struct shuffle_records records =
            shuffle_records_of(data->records, SHUFFLE_FORMAT_LAMINAR, SIZE_MAX);
    struct shuffle_record record;

    if (data->first != source->read_records || source->is_drained) {
        return false;
    }
    while (shuffle_records_next(&records, &record)) {
        if (!keep_record(st, source, &record, own)) {
            return true;
        }
    }
    if (records.failed) {
        return false;
    }
    if (source->is_reading) {
        source->is_reading = false;
        shuffle_notify_read(st, source->client, false);
    }
    (void)advance_source(st, source);
    return true;
}

static bool accept_mark(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        const struct shuffle_wire_mark *mark)
{
    if (mark->records_before != source->read_records || (mark->flags & SHUFFLE_FLAG_DRAIN) == 0) {
        return false;
    }
    source->is_drained = true;
    (void)advance_source(st, source);
    return true;
}

/* ---- clients and turns ---- */

bool shuffle_laminar_client(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        uint8_t tag, const union shuffle_wire_frame *frame, struct block **own)
{
    uint32_t client = source->client;

    switch (tag) {
    case SHUFFLE_TAG_DATA:
        return accept_data(st, source, &frame->data, own);
    case SHUFFLE_TAG_MARK:
        return accept_mark(st, source, &frame->mark);
    case SHUFFLE_TAG_FAIL:
        shuffle_laminar_client_gone(st, client);
        shuffle_notify_close(st, client);
        return true;
    default:
        return false;
    }
}

bool shuffle_streams_client_too_long(struct shuffle_streams *st, uint64_t now_ms, uint32_t client)
{
    struct shuffle_laminar_source *source = shuffle_laminar_find(st->laminar, client);

    st->now_ms = now_ms;
    if (source == NULL) {
        return false;
    }
    fail_too_long(st, source);
    return true;
}

void shuffle_laminar_client_gone(struct shuffle_streams *st, uint32_t client)
{
    struct shuffle_laminar *laminar = st->laminar;
    struct shuffle_laminar_source *source = shuffle_laminar_find(laminar, client);

    if (source != NULL) {
        st->at_most_once->fail_checkpoint(st, 0, "a source of laminar on this node has left");
        remove_source(laminar, source);
    }
}

void shuffle_laminar_flush(struct shuffle_streams *st)
{
    struct shuffle_laminar *laminar = st->laminar;
    const struct budget *budget = st->options.budget;
    size_t i = 0;

    /* Reading resumes once there is memory for everything that may arrive before the next pause. */
    if (budget->max_bytes - budget->used_bytes >= SHUFFLE_LAMINAR_WAITING_BYTES) {
        laminar->is_out_of_memory = false;
    }
    if (laminar->is_out_of_memory) {
        shuffle_streams_arm(st, st->now_ms + MEMORY_RETRY_MS);
    } else if (laminar->waiting_bytes - laminar->held_bytes <= SHUFFLE_LAMINAR_WAITING_BYTES / 2) {
        set_paused(st, laminar, false);
    }
    while (i < laminar->sources_count) {
        if (!advance_source(st, &laminar->sources[i])) {
            i++;
        }
    }
}

void shuffle_laminar_end(struct shuffle_streams *st, enum shuffle_fail_code code, const char *text)
{
    while (st->laminar->sources_count > 0) {
        fail_source(st, &st->laminar->sources[0], code, text);
    }
}
