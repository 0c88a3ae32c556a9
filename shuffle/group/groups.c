/* Attaches members, dispatches frames to their groups, and detects lost nodes. */
#include "shuffle/group/groups.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "shuffle/data_path/network.h"
#include "shuffle/data_path/send.h"
#include "shuffle/data_path/window.h"
#include "shuffle/wire/record.h"

enum {
    HEARTBEAT_MS = 500,
    /* The windows of one direction shrink to fit into this, if they can. */
    WINDOWS_BYTES = 8 << 20,
};

static const char shutting_down[] = "was lost, because its node is shutting down";

void shuffle_groups_init(struct shuffle_groups *all, struct shuffle_streams *streams, uint64_t seed)
{
    *all = (struct shuffle_groups){.streams = streams, .deadline_ms = UINT64_MAX};
    prng_init(&all->prng, seed);
}

void shuffle_groups_close(struct shuffle_groups *all)
{
    while (all->first != NULL) {
        shuffle_group_free(all, all->first);
    }
}

/* ---- local programs ---- */

static struct shuffle_group *find_client(const struct shuffle_groups *all, uint32_t client)
{
    struct shuffle_group *g = all->first;

    while (g != NULL && g->client != client) {
        g = g->next;
    }
    return g;
}

/* A lingering group has no member, and may share its name with a later run. */
static struct shuffle_group *find_member(const struct shuffle_groups *all, struct bytes name)
{
    struct shuffle_group *g = all->first;

    while (g != NULL && (g->client == 0 || !bytes_equal_text(name, g->name))) {
        g = g->next;
    }
    return g;
}

/* Returns the largest useful window for which the budget has room, or 0. */
static uint32_t choose_window(const struct budget *budget, uint32_t size)
{
    for (uint32_t window = SHUFFLE_CHANNEL_WINDOW_MAX; window >= SHUFFLE_CHANNEL_WINDOW_MIN;
            window /= 2) {
        if ((size_t)size * window <= WINDOWS_BYTES &&
                budget_can_spare(budget, shuffle_group_bytes(size, window))) {
            return window;
        }
    }
    return 0;
}

/* If the program may not attach, fills in `why` and returns true. */
static bool why_refused(const struct shuffle_groups *all, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why)
{
    const struct shuffle_streams_options *options = &all->streams->options;
    const struct shuffle_group *other = find_member(all, attach->stage);
    size_t count = 0;
    uint64_t launch;

    if (!shuffle_wire_is_stage(attach->stage)) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_INVALID, 0,
                "the name of a group must be 1 to 64 letters, digits, dots, dashes or underscores");
    }
    if (attach->want < 1 || attach->want > SHUFFLE_GROUP_SIZE_MAX) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_INVALID, 0,
                "the size of a group is %" PRIu32 ", and must be between 1 and %d", attach->want,
                SHUFFLE_GROUP_SIZE_MAX);
    }
    if (attach->format != SHUFFLE_FORMAT_WHOLE) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_FORMAT, 0, "a group needs record format 1");
    }
    if (attach->name.size > 0 && !bytes_to_u64(attach->name, &launch)) {
        return shuffle_reason_set(
                why, SHUFFLE_REFUSED_INVALID, 0, "the launch of a member must be a decimal number");
    }
    if (other != NULL) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_OTHER_SINK, options->id,
                "node %" PRIu64 " already has a member of group %s; each member needs a node of "
                "its own, which WEFT_CONFIG or WEFT_NODE_SOCKET selects",
                options->id, other->name);
    }
    for (const struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        count++;
    }
    if (count >= SHUFFLE_GROUPS_MAX) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_LIMIT, options->id,
                "this node is at its limit of %d groups", SHUFFLE_GROUPS_MAX);
    }
    if (choose_window(options->budget, attach->want) == 0) {
        return shuffle_reason_set(why, SHUFFLE_REFUSED_LIMIT, options->id,
                "this node lacks the %zu MiB that a group of %" PRIu32
                " members needs; raise shuffle.memory_budget",
                (shuffle_group_bytes(attach->want, SHUFFLE_CHANNEL_WINDOW_MIN) >> 20) + 1,
                attach->want);
    }
    return false;
}

void shuffle_groups_attach(struct shuffle_groups *all, uint64_t now_ms, uint32_t client,
        const struct shuffle_wire_attach *attach)
{
    struct budget *budget = all->streams->options.budget;
    struct shuffle_reason why;
    struct shuffle_group *g;

    assert(client != 0 && !all->is_draining);
    all->streams->now_ms = now_ms;
    if (why_refused(all, attach, &why)) {
        shuffle_notify_refused(all->streams, client, &why);
        return;
    }
    if (all->first == NULL) {
        all->ticked_ms = now_ms;
        all->deadline_ms = now_ms + HEARTBEAT_MS;
    }
    g = xmalloc(sizeof(*g));
    *g = (struct shuffle_group){.next = all->first,
            .size = attach->want,
            .client = client,
            .window = choose_window(budget, attach->want),
            .waiting_ms = now_ms};
    memcpy(g->name, attach->stage.data, attach->stage.size);
    (void)bytes_to_u64(attach->name, &g->launch);
    (void)shuffle_window_reserve(all->streams, budget, shuffle_group_bytes(g->size, g->window));
    all->first = g;
    shuffle_group_take_ticket(all, g);
}

void shuffle_groups_on_publish_failed(struct shuffle_groups *all, struct bytes name)
{
    for (struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        if (g->state <= SHUFFLE_GROUP_FORMING && bytes_equal_text(name, g->name)) {
            shuffle_group_fail_own(all, g,
                    "cannot join, because its node has no room for another KV entry; delete "
                    "entries, or reuse the names of groups");
            return;
        }
    }
}

void shuffle_groups_on_client_frame(struct shuffle_groups *all, uint64_t now_ms, uint32_t client,
        uint8_t tag, struct bytes payload)
{
    struct shuffle_group *g = find_client(all, client);
    const char *fault;

    all->streams->now_ms = now_ms;
    if (g == NULL) {
        return; /* The group has failed, and its member does not know that yet. */
    }
    fault = shuffle_exchange_on_member_frame(all, g, tag, payload);
    if (fault != NULL) {
        shuffle_group_fail_own(all, g, fault);
    }
}

/* Output is written after a turn, so another one must follow if frames are waiting. */
void shuffle_groups_on_client_flushed(struct shuffle_groups *all, uint32_t client)
{
    struct shuffle_group *g = find_client(all, client);

    if (g == NULL) {
        return;
    }
    if (g->output_cost >= SHUFFLE_GROUP_OUTPUT_COST_MAX) {
        g->is_due = true;
        all->deadline_ms = all->streams->now_ms;
    }
    g->output_cost = 0;
}

void shuffle_groups_on_client_closed(struct shuffle_groups *all, uint64_t now_ms, uint32_t client)
{
    struct shuffle_group *g = find_client(all, client);

    all->streams->now_ms = now_ms;
    if (g == NULL) {
        return;
    }
    g->client = 0;
    if (g->meet.kind == SHUFFLE_MEET_FINAL) {
        shuffle_exchange_linger(all, g);
    } else {
        shuffle_group_fail_own(all, g, "was lost, because its program ended without finishing");
    }
}

bool shuffle_groups_abort(
        struct shuffle_groups *all, uint64_t now_ms, struct bytes name, struct bytes reason)
{
    struct shuffle_group *g = find_member(all, name);
    char printable[SHUFFLE_GROUP_TEXT_BYTES];
    char what[sizeof("failed: ") + sizeof(printable)];

    if (g == NULL || g->meet.kind == SHUFFLE_MEET_FINAL) {
        return false;
    }
    if (reason.size == 0 || !bytes_is_utf8(reason)) {
        reason = bytes_text("its program gave no readable reason");
    }
    (void)snprintf(what, sizeof(what), "failed: %s",
            format_printable(reason, printable, sizeof(printable)));
    all->streams->now_ms = now_ms;
    shuffle_group_fail_own(all, g, what);
    return true;
}

/* ---- other nodes ---- */

static struct shuffle_group *find_run(const struct shuffle_groups *all, uint64_t run)
{
    struct shuffle_group *g = all->first;

    while (g != NULL && (g->state == SHUFFLE_GROUP_WAITING || g->run != run)) {
        g = g->next;
    }
    return g;
}

/* The first greeting is answered, because the other node has ignored any that came too early. */
static bool on_grant(struct shuffle_groups *all, struct shuffle_group *g,
        struct shuffle_channel *ch, const struct shuffle_wire_group_grant *grant)
{
    bool is_first = ch->window == 0;

    if (!shuffle_channel_on_grant(ch, grant)) {
        return false;
    }
    if (is_first) {
        shuffle_channel_grant(all->streams, ch);
        shuffle_forming_try_start(all, g);
    }
    return true;
}

/* The text of GROUP_FAIL ends with a NUL byte if a member had started the run. */
static bool says_started(struct bytes cause)
{
    return cause.size > 0 && cause.data[cause.size - 1] == '\0';
}

static const char *copy_cause(struct bytes cause, char text[static SHUFFLE_GROUP_TEXT_BYTES])
{
    cause = bytes_shorten_utf8(cause, SHUFFLE_GROUP_TEXT_BYTES - 1);
    (void)snprintf(
            text, SHUFFLE_GROUP_TEXT_BYTES, "%.*s", (int)cause.size, (const char *)cause.data);
    return text;
}

static void on_fail(struct shuffle_groups *all, struct shuffle_group *g,
        struct shuffle_group_member *member, struct bytes cause)
{
    char text[SHUFFLE_GROUP_TEXT_BYTES];

    if (cause.size == 0) {
        (void)shuffle_group_blame(g, member->channel.rank,
                "was lost, because its node has restarted or has given the run up", text);
    } else {
        (void)copy_cause(cause, text);
    }
    g->has_started = g->has_started || says_started(cause);
    (void)shuffle_group_lose(all, g, member, text);
}

/* A member may have given its run up before it learns that the run had started. */
static void on_late_fail(struct shuffle_groups *all, const struct shuffle_wire_group_fail *fail)
{
    char text[SHUFFLE_GROUP_TEXT_BYTES];

    for (struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        if (g->given_up_ms != 0 && g->run == fail->run && says_started(fail->text)) {
            shuffle_group_fail_member(all, g, SHUFFLE_FAIL_NODE_LOST, copy_cause(fail->text, text));
            return;
        }
    }
}

bool shuffle_groups_receive(struct shuffle_groups *all, uint64_t now_ms, uint64_t node, uint8_t tag,
        struct bytes payload)
{
    union {
        uint64_t run; /* Every frame begins with this field. */
        struct shuffle_wire_group_data data;
        struct shuffle_wire_group_mark mark;
        struct shuffle_wire_group_grant grant;
        struct shuffle_wire_group_fail fail;
    } frame;
    char text[SHUFFLE_GROUP_TEXT_BYTES];
    struct shuffle_group_member *from;
    struct shuffle_group *g;
    bool is_valid = true;

    all->streams->now_ms = now_ms;
    if (!shuffle_wire_decode(tag, payload, &frame)) {
        return false;
    }
    g = find_run(all, frame.run);
    if (g == NULL) {
        if (tag == SHUFFLE_TAG_GROUP_GRANT) {
            shuffle_forming_on_unknown_run(all, node, &frame.grant);
        } else if (tag == SHUFFLE_TAG_GROUP_FAIL) {
            on_late_fail(all, &frame.fail);
        }
        return true;
    }
    from = shuffle_group_find_member(g, node);
    if (from == NULL || from->channel.rank == g->rank) {
        return false;
    }
    if (from->is_gone) {
        return true;
    }
    from->silent_ms = 0;
    g->is_due = true;
    if (tag == SHUFFLE_TAG_GROUP_GRANT) {
        is_valid = on_grant(all, g, &from->channel, &frame.grant);
    } else if (tag == SHUFFLE_TAG_GROUP_FAIL) {
        on_fail(all, g, from, frame.fail.text);
    } else {
        is_valid = shuffle_channel_receive(all->streams, &from->channel, tag, payload);
    }
    /* The channel cannot continue without that frame, so the run fails at once. */
    if (!is_valid) {
        (void)shuffle_group_lose(all, g, from,
                shuffle_group_blame(g, from->channel.rank,
                        "was lost, because its node has sent an invalid frame", text));
    }
    return is_valid;
}

void shuffle_groups_on_link_changed(struct shuffle_groups *all, uint64_t now_ms, uint64_t node)
{
    all->streams->now_ms = now_ms;
    for (struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        struct shuffle_group_member *other = shuffle_group_find_member(g, node);

        if (other != NULL && !other->is_gone && other->channel.rank != g->rank) {
            shuffle_channel_connect(all->streams, &other->channel);
            g->is_due = true;
        }
    }
}

/* ---- turns and time ---- */

void shuffle_groups_flush(struct shuffle_groups *all, uint64_t now_ms)
{
    struct shuffle_group *next;

    for (struct shuffle_group *g = all->first; g != NULL; g = next) {
        next = g->next;
        if (g->is_due) {
            all->streams->now_ms = now_ms;
            shuffle_exchange_flush(all, g);
        }
    }
}

/* Returns why the member's node is given up, or NULL. A connection may need longer to recover from an
 * outage than gossip does, so the silence of a live node is tolerated for longer. */
static const char *find_loss(
        const struct shuffle_streams *st, const struct shuffle_group_member *member)
{
    const struct shuffle_member_entry *entry =
            shuffle_members_find(&st->members, member->channel.node);
    bool is_live = entry != NULL && entry->facts.live;
    uint64_t limit_ms = shuffle_streams_reconnect_ms(st);

    if (!is_live && member->silent_ms >= limit_ms) {
        return "was lost, because its node is dead";
    }
    if (member->unlinked_ms >= limit_ms ||
            member->silent_ms >= limit_ms + st->options.peer_timeout_ms) {
        return "was lost, because its node cannot be reached";
    }
    return NULL;
}

/* Sends the heartbeats, and gives up the nodes that are overdue. Returns false if the run has ended. */
static bool check_members(struct shuffle_groups *all, struct shuffle_group *g, uint64_t elapsed_ms)
{
    for (uint32_t i = 0; i < g->size; i++) {
        struct shuffle_group_member *member = &g->members[i];
        char text[SHUFFLE_GROUP_TEXT_BYTES];
        const char *loss;

        if (i == g->rank || member->is_gone) {
            continue;
        }
        shuffle_channel_connect(all->streams, &member->channel);
        shuffle_channel_grant(all->streams, &member->channel);
        /* A heartbeat cannot overtake a large record that has begun to arrive. */
        if (shuffle_streams_condition(all->streams, member->channel.node).answers !=
                SHUFFLE_PATH_FULL) {
            member->silent_ms += elapsed_ms;
        }
        member->unlinked_ms = member->channel.link == 0 ? member->unlinked_ms + elapsed_ms : 0;
        loss = find_loss(all->streams, member);
        if (loss != NULL &&
                (!shuffle_group_lose(all, g, member, shuffle_group_blame(g, i, loss, text)) ||
                        g->state == SHUFFLE_GROUP_WAITING)) {
            return false;
        }
    }
    return true;
}

/* A run that is forming waits for the first member that has not greeted. */
static bool why_waiting(const struct shuffle_group *g, struct shuffle_reason *why)
{
    for (uint32_t i = 0; g->state == SHUFFLE_GROUP_FORMING && i < g->size; i++) {
        const struct shuffle_channel *ch = &g->members[i].channel;

        if (ch->window == 0) {
            return shuffle_reason_set(why, SHUFFLE_WAIT_GROUP_FORMING, ch->node,
                    "waiting for the member of group %s on node %" PRIu64 " to respond", g->name,
                    ch->node);
        }
    }
    return g->state == SHUFFLE_GROUP_RUNNING && shuffle_exchange_why_waiting(g, why);
}

/* The awaited member may be late as well, so a wait for the network names both causes. */
static void add_network_wait(const struct shuffle_streams *st, struct shuffle_reason *why)
{
    const struct shuffle_reason member = *why;
    struct shuffle_reason network;

    if (shuffle_network_why_late(st, member.node, &network)) {
        (void)shuffle_reason_set(
                why, network.code, member.node, "%s; %s", member.text, network.text);
    }
}

static void check_group(struct shuffle_groups *all, struct shuffle_group *g, uint64_t elapsed_ms)
{
    struct shuffle_reason why;

    if (g->state == SHUFFLE_GROUP_WAITING || !check_members(all, g, elapsed_ms)) {
        return;
    }
    if (all->streams->now_ms >= g->waiting_ms + SHUFFLE_GROUP_EXPLAIN_MS && why_waiting(g, &why)) {
        add_network_wait(all->streams, &why);
        shuffle_group_explain(all, g, &why);
    }
}

/* A lingering group is given up silently, because its member has succeeded. */
static void end_group(struct shuffle_groups *all, struct shuffle_group *g, const char *what)
{
    if (g->state == SHUFFLE_GROUP_LINGERING) {
        shuffle_group_free(all, g);
    } else {
        shuffle_group_fail_own(all, g, what);
    }
}

static void tick_drain(struct shuffle_groups *all, uint64_t now_ms)
{
    struct shuffle_group *next;

    for (struct shuffle_group *g = all->first; g != NULL; g = next) {
        next = g->next;
        if (now_ms >= g->drain_until_ms) {
            end_group(all, g, shutting_down);
        }
    }
}

void shuffle_groups_tick(struct shuffle_groups *all, uint64_t now_ms)
{
    struct shuffle_group *next;

    if (all->first == NULL) {
        all->deadline_ms = UINT64_MAX;
        return;
    }
    all->streams->now_ms = now_ms;
    if (now_ms >= all->ticked_ms + HEARTBEAT_MS) {
        uint64_t elapsed_ms = MIN(now_ms - all->ticked_ms, 2 * HEARTBEAT_MS);

        all->ticked_ms = now_ms;
        for (struct shuffle_group *g = all->first; g != NULL; g = next) {
            next = g->next;
            check_group(all, g, elapsed_ms);
        }
    }
    shuffle_groups_flush(all, now_ms);
    if (all->is_draining) {
        tick_drain(all, now_ms);
    }
    all->deadline_ms = all->ticked_ms + HEARTBEAT_MS;
}

static uint64_t count_taken_frames(const struct shuffle_channel *ch)
{
    return ch->in.taken + ch->out.taken;
}

static void note_accepted(struct shuffle_group_member *member)
{
    const struct shuffle_channel *ch = &member->channel;

    member->reviewed_frames = count_taken_frames(ch);
    member->accepted_frames = ch->out.count + (ch->out.open != NULL);
    member->accepted_cost = ch->in.total_cost - ch->in.held_cost + ch->window;
}

void shuffle_groups_drain(struct shuffle_groups *all, uint64_t now_ms, uint64_t until_ms)
{
    struct shuffle_group *next;

    all->streams->now_ms = now_ms;
    all->is_draining = true;
    for (struct shuffle_group *g = all->first; g != NULL; g = next) {
        next = g->next;
        if (g->state <= SHUFFLE_GROUP_FORMING) {
            end_group(all, g, shutting_down);
            continue;
        }
        g->drain_until_ms = until_ms;
        for (uint32_t i = 0; i < g->size; i++) {
            note_accepted(&g->members[i]);
        }
    }
}

/* True if the channel has last records that wait for a slow link. Its output is ending once the own
 * member has begun to finish. Frames that are held for that member show that it is slower than the
 * link. */
static bool waits_for_slow_link(const struct shuffle_streams *st, const struct shuffle_group *g,
        const struct shuffle_group_member *member)
{
    const struct shuffle_channel *ch = &member->channel;
    struct shuffle_condition link = shuffle_streams_condition(st, ch->node);
    bool sends_last =
            g->meet.kind != SHUFFLE_MEET_BARRIER || ch->out.taken < member->accepted_frames;
    bool awaits_last = ch->in.total_cost < member->accepted_cost;

    return (sends_last && link.is_output_slow && ch->out.first != NULL) ||
           (awaits_last && link.is_input_slow && ch->in.held.head == NULL);
}

uint64_t shuffle_groups_review_drain(struct shuffle_groups *all, uint64_t until_ms)
{
    uint64_t node = 0;

    for (struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        for (uint32_t i = 0; i < g->size; i++) {
            struct shuffle_group_member *member = &g->members[i];
            uint64_t frames = count_taken_frames(&member->channel);

            if (frames > member->reviewed_frames && waits_for_slow_link(all->streams, g, member)) {
                g->drain_until_ms = MAX(g->drain_until_ms, until_ms);
                node = member->channel.node;
            }
            member->reviewed_frames = frames;
        }
    }
    return node;
}

void shuffle_groups_on_restored(struct shuffle_groups *all, uint64_t now_ms)
{
    all->streams->now_ms = now_ms;
    while (all->first != NULL) {
        end_group(all, all->first,
                "was lost, because its node was restored from a snapshot or cloned");
    }
}

void shuffle_groups_check(const struct shuffle_groups *all)
{
    for (const struct shuffle_group *g = all->first; g != NULL; g = g->next) {
        assert((g->members == NULL) == (g->state == SHUFFLE_GROUP_WAITING));
        assert((g->client == 0) == (g->state == SHUFFLE_GROUP_LINGERING));
        for (uint32_t i = 0; g->members != NULL && i < g->size; i++) {
            shuffle_channel_check(&g->members[i].channel);
        }
    }
}
