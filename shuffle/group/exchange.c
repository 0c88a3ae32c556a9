/* The exchange of a running group: all-to-all channels with aligned barriers, as in Chandy and
 * Lamport's snapshots.
 *
 * When the member arrives at a barrier, the node puts a mark into each of its channels. An incoming
 * channel whose next frame is a mark is held back, within its usual window. When every channel has
 * a mark next, the member has been sent all earlier records and no later one, and may pass.
 *
 * This cannot deadlock. The node stops reading from a member whose records cannot be sent, but all
 * of that member's earlier marks are then already in its channels. A member that waits keeps
 * receiving. */
#include "shuffle/group/group.h"

#include <inttypes.h>
#include <stdio.h>

#include "shuffle/data_path/send.h"

enum {
    PLACE_BYTES = sizeof("is at barrier 18446744073709551615"),
};

/* ---- from the member ---- */

/* Sends on all channels, and reads from the member only while nothing has to wait. */
static void send_all(struct shuffle_groups *all, struct shuffle_group *g)
{
    bool has_backlog = false;

    for (uint32_t i = 0; i < g->size; i++) {
        shuffle_channel_send(all->streams, &g->members[i].channel);
        has_backlog |= shuffle_channel_has_backlog(&g->members[i].channel);
    }
    if (has_backlog == g->is_paused) {
        return;
    }
    g->is_paused = has_backlog;
    shuffle_notify_read(all->streams, g->client, !has_backlog);
    if (!has_backlog) {
        shuffle_group_explain(all, g, NULL);
    }
}

static const char *on_records(
        struct shuffle_groups *all, struct shuffle_group *g, struct bytes payload)
{
    struct shuffle_wire_records frame;
    struct shuffle_channel *ch;

    if (!shuffle_wire_decode(SHUFFLE_TAG_RECORDS, payload, &frame) || frame.records.size == 0 ||
            frame.records.size > SHUFFLE_GROUP_RECORDS_MAX) {
        return "sent a frame of records that is empty or too long";
    }
    if (frame.rank >= g->size) {
        return "sent records to a rank that does not exist";
    }
    if (g->meet.kind != SHUFFLE_MEET_BARRIER) {
        return "sent records after it had begun to finish";
    }
    ch = &g->members[frame.rank].channel;
    shuffle_channel_add_records(all->streams, ch, frame.records);
    if (ch->out.unsent != NULL) {
        send_all(all, g); /* A long turn must not read more than the windows hold. */
    }
    return NULL;
}

static const char *on_meet(
        struct shuffle_groups *all, struct shuffle_group *g, struct bytes payload)
{
    struct shuffle_wire_meet meet;

    if (!shuffle_wire_decode(SHUFFLE_TAG_MEET, payload, &meet) ||
            (meet.kind == SHUFFLE_MEET_FINAL) != (g->meet.kind == SHUFFLE_MEET_FINISH)) {
        return "sent a barrier that is malformed or out of order";
    }
    g->meet = meet;
    g->is_at_barrier = true;
    g->has_met = true;
    for (uint32_t i = 0; i < g->size; i++) {
        if (!g->members[i].is_gone) {
            shuffle_channel_add_mark(all->streams, &g->members[i].channel, &meet);
        }
    }
    return NULL;
}

const char *shuffle_exchange_on_member_frame(
        struct shuffle_groups *all, struct shuffle_group *g, uint8_t tag, struct bytes payload)
{
    if (g->state != SHUFFLE_GROUP_RUNNING) {
        return "sent a frame before its group had formed";
    }
    if (g->is_at_barrier) {
        return "sent a frame while it was waiting at a barrier";
    }
    g->is_due = true;
    g->waiting_ms = all->streams->now_ms;
    return tag == SHUFFLE_TAG_RECORDS ? on_records(all, g, payload) : on_meet(all, g, payload);
}

/* ---- to the member ---- */

static bool has_records_next(const struct shuffle_channel *ch)
{
    return ch->in.held.head != NULL && ch->in.held.head->records > 0;
}

static void send_to_member(struct shuffle_groups *all, struct shuffle_group *g, struct block *frame)
{
    g->output_cost += frame->capacity;
    shuffle_streams_emit(all->streams,
            &(struct shuffle_streams_action){
                    .type = SHUFFLE_STREAMS_CLIENT_BLOCK, .client = g->client, .block = frame});
}

/* Delivers one frame of each channel in turn. Returns true if it has delivered any. */
static bool deliver_records(struct shuffle_groups *all, struct shuffle_group *g)
{
    bool has_delivered = false;
    uint32_t idle = 0;

    while (idle < g->size && g->output_cost < SHUFFLE_GROUP_OUTPUT_COST_MAX) {
        struct shuffle_channel *ch = &g->members[g->turn].channel;

        g->turn = (g->turn + 1) % g->size;
        idle++;
        if (has_records_next(ch)) {
            send_to_member(all, g, shuffle_channel_take(all->streams, ch));
            has_delivered = true;
            idle = 0;
        }
    }
    return has_delivered;
}

/* ---- barriers ---- */

static const char *describe_place(
        const struct shuffle_wire_meet *meet, char text[static PLACE_BYTES])
{
    if (meet->kind != SHUFFLE_MEET_BARRIER) {
        return "is finishing";
    }
    (void)snprintf(text, PLACE_BYTES, "is at barrier %" PRIu64, meet->id);
    return text;
}

static void fail_for_mismatch(struct shuffle_groups *all, struct shuffle_group *g,
        const struct shuffle_channel *other, const struct shuffle_wire_meet *meet)
{
    char places[2][PLACE_BYTES];
    char what[SHUFFLE_GROUP_TEXT_BYTES / 2];

    (void)snprintf(what, sizeof(what), "%s, but member %" PRIu32 " (node %" PRIu64 ") %s",
            describe_place(&g->meet, places[0]), other->rank, other->node,
            describe_place(meet, places[1]));
    shuffle_group_fail_own(all, g, what);
}

enum alignment {
    NOT_ALIGNED,
    ALIGNED,
    FAILED, /* The group was freed. */
};

static enum alignment align(struct shuffle_groups *all, struct shuffle_group *g)
{
    enum alignment result = ALIGNED;

    for (uint32_t i = 0; i < g->size; i++) {
        struct shuffle_wire_meet meet;

        if (!shuffle_channel_peek_mark(&g->members[i].channel, &meet)) {
            result = NOT_ALIGNED;
        } else if (meet.id != g->meet.id || meet.kind != g->meet.kind) {
            fail_for_mismatch(all, g, &g->members[i].channel, &meet);
            return FAILED;
        }
    }
    return result;
}

/* The member's own mark serves as the answer. */
static void pass_barrier(struct shuffle_groups *all, struct shuffle_group *g)
{
    shuffle_group_explain(all, g, NULL);
    for (uint32_t i = 0; i < g->size; i++) {
        struct block *mark = shuffle_channel_take(all->streams, &g->members[i].channel);

        if (i == g->rank) {
            send_to_member(all, g, mark);
        } else {
            block_free(mark);
        }
    }
    g->is_at_barrier = false;
    if (g->meet.kind == SHUFFLE_MEET_FINAL) {
        shuffle_notify_close(all->streams, g->client);
        shuffle_exchange_linger(all, g);
    }
}

/* ---- turns ---- */

void shuffle_exchange_linger(struct shuffle_groups *all, struct shuffle_group *g)
{
    shuffle_group_report_end(all, g, false);
    g->state = SHUFFLE_GROUP_LINGERING;
    g->client = 0;
    g->is_due = true;
}

/* The other members still need the final mark, which a broken link may have lost. */
static void flush_lingering(struct shuffle_groups *all, struct shuffle_group *g)
{
    bool is_needed = false;

    for (uint32_t i = 0; i < g->size; i++) {
        struct shuffle_channel *ch = &g->members[i].channel;

        shuffle_channel_send(all->streams, ch);
        while (ch->in.held.head != NULL) {
            block_free(shuffle_channel_take(all->streams, ch));
        }
        is_needed |= ch->out.first != NULL;
    }
    if (!is_needed) {
        shuffle_group_free(all, g);
    }
}

void shuffle_exchange_flush(struct shuffle_groups *all, struct shuffle_group *g)
{
    bool has_progress = true;

    while (has_progress && g->state == SHUFFLE_GROUP_RUNNING) {
        enum alignment alignment = NOT_ALIGNED;

        send_all(all, g);
        has_progress = deliver_records(all, g);
        if (g->is_at_barrier) {
            alignment = align(all, g);
        }
        if (alignment == FAILED) {
            return;
        }
        if (alignment == ALIGNED) {
            pass_barrier(all, g);
            has_progress = true;
        }
    }
    g->is_due = false;
    if (g->state == SHUFFLE_GROUP_LINGERING) {
        flush_lingering(all, g);
    }
}

/* ---- explanations ---- */

/* At a barrier, a member counts as awaited only if none of its frames is waiting on this node. */
static bool is_awaited(const struct shuffle_group *g, const struct shuffle_channel *ch)
{
    if (ch->rank == g->rank) {
        return false;
    }
    return g->is_at_barrier ? ch->in.held.head == NULL : shuffle_channel_has_backlog(ch);
}

bool shuffle_exchange_why_waiting(const struct shuffle_group *g, struct shuffle_reason *why)
{
    const struct shuffle_channel *first = NULL;
    char others[sizeof(" and 4294967295 more")] = "";
    char what[PLACE_BYTES + 8] = "to finish";
    uint32_t count = 0;

    for (uint32_t i = g->size; i > 0; i--) {
        if (is_awaited(g, &g->members[i - 1].channel)) {
            first = &g->members[i - 1].channel;
            count++;
        }
    }
    if (first == NULL) {
        return false;
    }
    if (count > 1) {
        (void)snprintf(others, sizeof(others), " and %" PRIu32 " more", count - 1);
    }
    if (!g->is_at_barrier) {
        (void)snprintf(what, sizeof(what), "to receive records");
    } else if (g->meet.kind == SHUFFLE_MEET_BARRIER) {
        (void)snprintf(what, sizeof(what), "to reach barrier %" PRIu64, g->meet.id);
    }
    return shuffle_reason_set(why, SHUFFLE_WAIT_GROUP_MEMBER, first->node,
            "waiting for member %" PRIu32 " (node %" PRIu64 ")%s of group %s %s", first->rank,
            first->node, others, g->name, what);
}
