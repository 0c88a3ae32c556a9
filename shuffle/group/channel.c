#include "shuffle/group/channel.h"

#include <assert.h>

#include "base/frames/frame.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/send.h"

enum {
    MARK_BYTES = 32, /* Enough for the payload of GROUP_MARK or MEET. */
};

/* The group has reserved the memory of its windows in the node's budget. */
static struct block *new_block(struct shuffle_streams *st, size_t bytes)
{
    return xmalloc_check(block_new(&st->windows, bytes));
}

/* Both nodes must arrive at the same cost, so it depends only on the size of the frame's records,
 * which a block stores in `records`. */
static size_t cost_of(const struct block *frame)
{
    size_t cost = SHUFFLE_CHANNEL_COST_MIN;

    while (cost < frame->records) {
        cost *= 2;
    }
    return cost;
}

static bool is_local(const struct shuffle_streams *st, const struct shuffle_channel *ch)
{
    return ch->node == st->options.id;
}

/* Makes a frame of the block's records, or of the empty block, and the encoded `head`. */
static void finish_frame(struct block *block, uint8_t tag, const void *head)
{
    uint8_t memory[MARK_BYTES];
    struct writer w = writer_of(memory, sizeof(memory));

    shuffle_wire_encode(&w, tag, head);
    assert(!w.failed);
    block->records = (uint32_t)block->size;
    block_prepend(block, writer_bytes(&w));
    block_frame(block, tag);
}

/* ---- sending ---- */

static void keep(struct shuffle_channel_out *out, struct block *frame)
{
    frame->next_kept = NULL;
    frame->frame_start = frame->start;
    frame->frame_size = frame->size;
    if (out->first == NULL) {
        out->first = frame;
    } else {
        out->last->next_kept = frame;
    }
    out->last = frame;
    if (out->unsent == NULL) {
        out->unsent = frame;
    }
    out->count++;
}

static void close_open_frame(struct shuffle_channel *ch)
{
    if (ch->out.open != NULL) {
        finish_frame(ch->out.open, SHUFFLE_TAG_GROUP_DATA,
                &(struct shuffle_wire_group_data){.run = ch->run, .number = ch->out.count});
        keep(&ch->out, ch->out.open);
        ch->out.open = NULL;
    }
}

/* The open frame moves to a larger block as it grows, so that its block never exceeds its cost. */
void shuffle_channel_add_records(
        struct shuffle_streams *st, struct shuffle_channel *ch, struct bytes records)
{
    struct block *open = ch->out.open;

    assert(records.size > 0 && records.size <= SHUFFLE_GROUP_RECORDS_MAX);
    if (open == NULL || open->size + records.size > SHUFFLE_GROUP_RECORD_MAX) {
        close_open_frame(ch);
        ch->out.open = new_block(st, records.size);
    } else if (records.size > block_room(open)) {
        ch->out.open = new_block(st, open->size + records.size);
        block_append(ch->out.open, block_bytes(open));
        block_free(open);
    }
    block_append(ch->out.open, records);
}

void shuffle_channel_add_mark(struct shuffle_streams *st, struct shuffle_channel *ch,
        const struct shuffle_wire_meet *meet)
{
    struct block *frame = new_block(st, 0);

    close_open_frame(ch);
    finish_frame(frame, SHUFFLE_TAG_GROUP_MARK,
            &(struct shuffle_wire_group_mark){ch->run, ch->out.count, *meet});
    keep(&ch->out, frame);
}

static void transmit(struct shuffle_streams *st, struct shuffle_channel *ch, struct block *frame)
{
    struct shuffle_streams_action action = {.type = SHUFFLE_STREAMS_BLOCK, .link = ch->link};

    if (is_local(st, ch)) {
        struct bytes bytes = block_bytes(frame);
        bool is_valid = shuffle_channel_receive(
                st, ch, bytes.data[FRAME_LENGTH_BYTES], bytes_skip(bytes, FRAME_HEADER_BYTES));

        assert(is_valid);
        return;
    }
    action.block = xmalloc_check(
            shuffle_outstream_share_block(st, frame, frame->frame_start, frame->frame_size));
    shuffle_streams_emit(st, &action);
}

void shuffle_channel_send(struct shuffle_streams *st, struct shuffle_channel *ch)
{
    struct shuffle_channel_out *out = &ch->out;

    if (ch->link == 0 && !is_local(st, ch)) {
        return;
    }
    while (out->flight_cost < ch->window && shuffle_channel_has_backlog(ch)) {
        struct block *frame;

        if (out->unsent == NULL) {
            close_open_frame(ch);
        }
        frame = out->unsent;
        out->unsent = frame->next_kept;
        out->flight_cost += cost_of(frame);
        transmit(st, ch, frame);
    }
}

/* After a change of the link, the remote may confirm a frame that is waiting here to be sent
 * again. */
static void drop_first(struct shuffle_channel_out *out)
{
    struct block *frame = out->first;

    out->first = frame->next_kept;
    if (out->unsent == frame) {
        out->unsent = frame->next_kept;
    } else {
        out->flight_cost -= cost_of(frame);
    }
    out->taken++;
    block_free(frame);
}

void shuffle_channel_discard_output(struct shuffle_channel *ch)
{
    block_free(ch->out.open);
    ch->out.open = NULL;
    while (ch->out.first != NULL) {
        drop_first(&ch->out);
    }
}

bool shuffle_channel_on_grant(
        struct shuffle_channel *ch, const struct shuffle_wire_group_grant *grant)
{
    if (grant->taken > ch->out.count || grant->window < SHUFFLE_CHANNEL_WINDOW_MIN) {
        return false;
    }
    ch->window = MIN(ch->own_window, grant->window);
    while (ch->out.taken < grant->taken) {
        drop_first(&ch->out);
    }
    return true;
}

/* ---- receiving ---- */

void shuffle_channel_grant(struct shuffle_streams *st, struct shuffle_channel *ch)
{
    const struct shuffle_wire_group_grant grant = {
            .run = ch->run, .ticket = ch->ticket, .taken = ch->in.taken, .window = ch->own_window};

    ch->in.unreported_cost = 0;
    if (is_local(st, ch)) {
        (void)shuffle_channel_on_grant(ch, &grant);
    } else if (ch->link != 0) {
        shuffle_send(st, ch->link, SHUFFLE_TAG_GROUP_GRANT, &grant);
    }
}

static void hold(struct shuffle_channel_in *in, struct block *frame)
{
    block_list_push(&in->held, frame);
    in->held_cost += cost_of(frame);
    in->total_cost += cost_of(frame);
    in->count++;
}

bool shuffle_channel_receive(
        struct shuffle_streams *st, struct shuffle_channel *ch, uint8_t tag, struct bytes payload)
{
    struct shuffle_wire_group_data data;
    struct shuffle_wire_group_mark mark;
    struct block *frame;

    /* A mark begins like a frame of records. */
    if (!shuffle_wire_decode(SHUFFLE_TAG_GROUP_DATA, payload, &data) || data.records.size == 0 ||
            data.records.size > SHUFFLE_GROUP_RECORDS_MAX || data.number > ch->in.count) {
        return false;
    }
    if (data.number < ch->in.count) {
        return true;
    }
    if (ch->in.held_cost >= ch->own_window || ch->in.has_final_mark) {
        return false;
    }
    if (tag == SHUFFLE_TAG_GROUP_DATA) {
        frame = new_block(st, data.records.size);
        block_append(frame, data.records);
        finish_frame(frame, SHUFFLE_TAG_RECORDS, &(struct shuffle_wire_records){.rank = ch->rank});
    } else if (shuffle_wire_decode(SHUFFLE_TAG_GROUP_MARK, payload, &mark)) {
        frame = new_block(st, 0);
        finish_frame(frame, SHUFFLE_TAG_MEET, &mark.meet);
        ch->in.has_final_mark = mark.meet.kind == SHUFFLE_MEET_FINAL;
    } else {
        return false;
    }
    hold(&ch->in, frame);
    return true;
}

bool shuffle_channel_peek_mark(const struct shuffle_channel *ch, struct shuffle_wire_meet *meet)
{
    const struct block *frame = ch->in.held.head;

    return frame != NULL && frame->records == 0 &&
           shuffle_wire_decode(
                   SHUFFLE_TAG_MEET, bytes_skip(block_bytes(frame), FRAME_HEADER_BYTES), meet);
}

/* The last frame is acknowledged at once, because the other node waits for that before it forgets
 * the group. */
struct block *shuffle_channel_take(struct shuffle_streams *st, struct shuffle_channel *ch)
{
    struct shuffle_channel_in *in = &ch->in;
    struct block *frame = block_list_pop(&in->held);

    in->taken++;
    in->held_cost -= cost_of(frame);
    in->unreported_cost += cost_of(frame);
    if (in->unreported_cost >= ch->window / 2 || (in->has_final_mark && in->held.head == NULL)) {
        shuffle_channel_grant(st, ch);
    }
    return frame;
}

/* ---- the link ---- */

void shuffle_channel_set_link(struct shuffle_streams *st, struct shuffle_channel *ch, uint32_t link)
{
    if (link == ch->link) {
        return;
    }
    shuffle_streams_use_link(st, ch->link, false);
    shuffle_streams_use_link(st, link, true);
    ch->link = link;
    ch->out.unsent = ch->out.first;
    ch->out.flight_cost = 0;
    if (link != 0) {
        shuffle_channel_grant(st, ch);
    }
}

void shuffle_channel_connect(struct shuffle_streams *st, struct shuffle_channel *ch)
{
    shuffle_channel_set_link(st, ch, shuffle_streams_find_link(st, ch->node));
}

void shuffle_channel_close(struct shuffle_streams *st, struct shuffle_channel *ch)
{
    shuffle_channel_set_link(st, ch, 0);
    shuffle_channel_discard_output(ch);
    block_list_free(&ch->in.held);
}

void shuffle_channel_check(const struct shuffle_channel *ch)
{
    uint64_t kept = 0;
    uint64_t held = 0;
    size_t flight_cost = 0;
    size_t held_cost = 0;
    bool is_sent = true;

    for (const struct block *b = ch->out.first; b != NULL; b = b->next_kept) {
        is_sent = is_sent && b != ch->out.unsent;
        flight_cost += is_sent ? cost_of(b) : 0;
        kept++;
    }
    for (const struct block *b = ch->in.held.head; b != NULL; b = b->next) {
        held_cost += cost_of(b);
        held++;
    }
    assert(ch->out.taken + kept == ch->out.count && ch->out.flight_cost == flight_cost);
    assert(ch->in.taken + held == ch->in.count && ch->in.held_cost == held_cost);
    assert(held_cost < ch->own_window + SHUFFLE_CHANNEL_COST_MAX);
}
