#include "shuffle/data_path/send.h"

#include <assert.h>
#include <stdio.h>

#include "base/frames/frame.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "shuffle/data_path/context.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/marks.h"
#include "shuffle/wire/record.h"

enum {
    NODES_NAMED_MAX = 6,
};

/* Queues an action for a client. Does nothing for client 0, which stands for an exited program. */
static void push_to_client(struct shuffle_streams *st, const struct shuffle_streams_action *action)
{
    if (action->client != 0) {
        shuffle_streams_emit(st, action);
    }
}

/* Returns the payload of a frame, which is valid until the next call. */
static struct bytes encode(struct shuffle_streams *st, enum shuffle_tag tag, const void *frame)
{
    struct writer w = writer_of(st->scratch, st->scratch_capacity);

    shuffle_wire_encode(&w, (uint8_t)tag, frame);
    assert(!w.failed);
    return writer_bytes(&w);
}

void shuffle_send(
        struct shuffle_streams *st, uint32_t link, enum shuffle_tag tag, const void *frame)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_FRAME, .link = link, .tag = (uint8_t)tag};

    assert(link != 0);
    action.payload = encode(st, tag, frame);
    shuffle_streams_emit(st, &action);
}

void shuffle_send_fail(struct shuffle_streams *st, uint32_t link, uint32_t stream, uint64_t acked,
        enum shuffle_fail_code code, const char *text)
{
    const struct shuffle_wire_fail fail = {stream, acked, (uint8_t)code, bytes_text(text)};

    shuffle_send(st, link, SHUFFLE_TAG_FAIL, &fail);
}

void shuffle_notify(
        struct shuffle_streams *st, uint32_t client, enum shuffle_tag tag, const void *frame)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_CLIENT_FRAME, .client = client, .tag = (uint8_t)tag};

    if (client >= SHUFFLE_CLIENT_SHARED) {
        st->fanout.notify(st, client, tag, frame);
        return;
    }
    action.payload = encode(st, tag, frame);
    push_to_client(st, &action);
}

void shuffle_notify_ready(struct shuffle_streams *st, uint32_t client, const char *text)
{
    shuffle_notify(st, client, SHUFFLE_TAG_STATE,
            &(struct shuffle_wire_state){SHUFFLE_STATE_ATTACHED, bytes_text(text)});
}

static void notify_reason(struct shuffle_streams *st, uint32_t client,
        enum shuffle_state_code state, const struct shuffle_reason *why)
{
    shuffle_notify(
            st, client, SHUFFLE_TAG_REASON, &(struct shuffle_wire_reason){why->code, why->node});
    shuffle_notify(st, client, SHUFFLE_TAG_STATE,
            &(struct shuffle_wire_state){(uint8_t)state, bytes_text(why->text)});
}

void shuffle_notify_waiting(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_reason *why)
{
    notify_reason(st, client, SHUFFLE_STATE_WAITING, why);
}

/* Writes the first vnode of each sink, as decimal numbers separated by spaces. */
static void list_vnodes(const struct shuffle_placement *place, char *text, size_t capacity)
{
    bool is_named[SHUFFLE_SINKS_MAX] = {false};
    size_t named_count = 0;
    size_t size = 0;

    for (uint32_t vnode = 0; vnode < place->vnodes && named_count < place->sinks_count; vnode++) {
        uint16_t owner = place->owners[vnode];

        if (!is_named[owner]) {
            is_named[owner] = true;
            named_count++;
            size += (size_t)snprintf(text + size, capacity - size, "%u ", vnode);
        }
    }
}

static uint32_t separators_of_sinks(const struct shuffle_source *source)
{
    uint32_t separators = 0;

    for (size_t i = 0; i < source->placement.sinks_count; i++) {
        separators |= source->streams[i]->separators;
    }
    return separators;
}

/* Sends a GRANT that tells the client the size limit for records and the stage's delivery mode. The
 * frame also signals that this node accepts HEADER. */
static void notify_record_max(struct shuffle_streams *st, struct shuffle_source *source)
{
    struct shuffle_wire_grant grant = source->mode->source_grant(source);
    uint32_t earlier_separators = source->separators;

    grant.record_max = st->record_max;

    for (size_t i = 0; i < source->placement.sinks_count; i++) {
        grant.record_max = MIN(grant.record_max, source->streams[i]->record_max);
    }
    source->separators = separators_of_sinks(source);
    grant.flags |= source->separators;
    if (grant.record_max > 0 || grant.flags != 0 || earlier_separators != 0) {
        shuffle_notify(st, source->program.client, SHUFFLE_TAG_GRANT, &grant);
    }
}

void shuffle_notify_separators(struct shuffle_streams *st, struct shuffle_source *source)
{
    if (source->state == SHUFFLE_SOURCE_RUNNING && source->opening.unanswered == 0 &&
            separators_of_sinks(source) != source->separators) {
        notify_record_max(st, source);
    }
}

void shuffle_notify_attached(struct shuffle_streams *st, struct shuffle_source *source)
{
    char vnodes[SHUFFLE_SINKS_MAX * sizeof("4294967295 ")];

    vnodes[0] = '\0';
    if (source->format == SHUFFLE_FORMAT_HASHED) {
        list_vnodes(&source->placement, vnodes, sizeof(vnodes));
    }
    notify_record_max(st, source);
    shuffle_notify_ready(st, source->program.client, vnodes);
}

void shuffle_notify_mark(struct shuffle_streams *st, uint32_t client, struct shuffle_wire_mark mark,
        struct shuffle_pending_outcomes *pending)
{
    shuffle_notify(st, client, SHUFFLE_TAG_MARK, &mark);
    shuffle_pending_outcomes_add(pending, mark.cut_id);
}

bool shuffle_notify_outcome(struct shuffle_streams *st, uint32_t client,
        struct shuffle_pending_outcomes *pending, const struct shuffle_wire_outcome *outcome,
        bool is_for_all)
{
    bool is_final = outcome->code != SHUFFLE_OUTCOME_UNKNOWN;
    bool has_mark = shuffle_pending_outcomes_take(pending, outcome->cut_id, is_final);

    if (has_mark || is_for_all) {
        shuffle_notify(st, client, SHUFFLE_TAG_OUTCOME, outcome);
    }
    return has_mark;
}

void shuffle_notify_done(struct shuffle_streams *st, uint32_t client, uint64_t acked)
{
    const struct shuffle_wire_done done = {0, acked};

    shuffle_notify(st, client, SHUFFLE_TAG_DONE, &done);
    shuffle_notify_close(st, client);
}

void shuffle_notify_fail(struct shuffle_streams *st, uint32_t client, uint64_t acked,
        enum shuffle_fail_code code, const char *text)
{
    const struct shuffle_wire_fail fail = {0, acked, (uint8_t)code, bytes_text(text)};

    shuffle_notify(st, client, SHUFFLE_TAG_FAIL, &fail);
}

/* Moves the data of a mostly empty block into a smaller block, because the unused space is not
 * charged to any memory budget. */
static struct block *shrink_if_sparse(struct block_pool *pool, struct block *block)
{
    return block->capacity <= BLOCK_CLASS_MIN_BYTES
                   ? block
                   : block_shrink(pool, block, block->capacity / 2);
}

const struct shuffle_wire_sender *shuffle_sender_update(
        struct shuffle_wire_sender *latest, const struct shuffle_instream *in)
{
    struct shuffle_wire_sender next = {.node = in->source.node};

    if (in->is_from_handle && shuffle_sink_is_handle(in->sink)) {
        next.has_envelopes = true;
        next.incarnation = in->incarnation;
    }
    if (!in->sink->mode->announces_senders ||
            (latest->node == next.node && latest->has_envelopes == next.has_envelopes &&
                    latest->incarnation == next.incarnation)) {
        return NULL;
    }
    *latest = next;
    return latest;
}

/* Writes a SENDER frame into the block's headroom, which saves an allocation and a write. */
static void prepend_sender(struct block *block, const struct shuffle_wire_sender *sender)
{
    uint8_t frame[FRAME_HEADER_BYTES + sizeof(*sender)];
    struct writer w = writer_of(frame + FRAME_HEADER_BYTES, sizeof(*sender));

    shuffle_wire_encode(&w, SHUFFLE_TAG_SENDER, sender);
    frame_put_header(frame, SHUFFLE_TAG_SENDER, w.size);
    block_prepend(block, bytes_of(frame, FRAME_HEADER_BYTES + w.size));
    block->frames++;
}

void shuffle_notify_records(struct shuffle_streams *st, uint32_t client, uint64_t first,
        struct block *block, const struct shuffle_wire_sender *sender)
{
    uint8_t head[SHUFFLE_DATA_HEAD_BYTES];
    struct writer w = writer_of(head, sizeof(head));
    struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_CLIENT_BLOCK, .client = client};

    block = shrink_if_sparse(&st->windows, block);
    shuffle_wire_encode_data_head(&w, 0, first);
    block_prepend(block, writer_bytes(&w));
    block_frame(block, SHUFFLE_TAG_DATA);
    if (sender != NULL) {
        prepend_sender(block, sender);
    }
    action.block = block;
    shuffle_streams_emit(st, &action);
}

void shuffle_notify_read(struct shuffle_streams *st, uint32_t client, bool on)
{
    struct shuffle_streams_action action = {
            .type = SHUFFLE_STREAMS_CLIENT_READ, .client = client, .should_read = on};

    push_to_client(st, &action);
}

void shuffle_notify_close(struct shuffle_streams *st, uint32_t client)
{
    struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_CLIENT_CLOSE, .client = client};

    if (client >= SHUFFLE_CLIENT_SHARED) {
        st->fanout.close(st, client);
        return;
    }
    push_to_client(st, &action);
}

void shuffle_notify_refused(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_reason *why)
{
    notify_reason(st, client, SHUFFLE_STATE_REFUSED, why);
    shuffle_notify_close(st, client);
}

const char *shuffle_fail_text(enum shuffle_fail_code code)
{
    static const char *const texts[] = {
            [SHUFFLE_FAIL_NOT_STARTED] = "the source never started",
            [SHUFFLE_FAIL_SINK_LEFT] = "the sink exited",
            [SHUFFLE_FAIL_NODE_LOST] = "the source's node was lost",
            [SHUFFLE_FAIL_DRAINING] = "the node is shutting down",
            [SHUFFLE_FAIL_SOURCE_LOST] = "the source was lost",
    };

    return texts[code];
}

const char *shuffle_records_word(uint64_t count)
{
    return count == 1 ? "record" : "records";
}

const char *shuffle_nodes_text(
        const struct shuffle_wire_sinks *sinks, char text[static SHUFFLE_MESSAGE_BYTES])
{
    size_t count = shuffle_wire_sinks_count(sinks);

    (void)snprintf(text, SHUFFLE_MESSAGE_BYTES, "node%s ", count == 1 ? "" : "s");
    for (size_t i = 0; i < MIN(count, NODES_NAMED_MAX); i++) {
        const char *separator = i + 1 == count ? " and " : ", ";

        format_append(text, SHUFFLE_MESSAGE_BYTES, "%s%llu", i == 0 ? "" : separator,
                (unsigned long long)shuffle_wire_sink_at(sinks, i).node);
    }
    if (count > NODES_NAMED_MAX) {
        format_append(text, SHUFFLE_MESSAGE_BYTES, " and %zu more", count - NODES_NAMED_MAX);
    }
    return text;
}
