#include "shuffle/placement/placement.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "shuffle/tables/key_owners.h"

enum {
    /* A query waits this many gossip intervals for a member's answer. */
    SILENT_INTERVALS = 3,
    /* The bounds of the range from which a rejected query draws its random delay. */
    BACK_OFF_MIN_MS = 50,
    BACK_OFF_MAX_MS = 8000,
};

/* --- actions and members --- */

/* Makes the action point to copies of its stage and its sinks in the memory of `q`. */
static void copy_data(struct actions *q, struct placement_action *action)
{
    action->message.stage = actions_copy_bytes(q, action->message.stage);
    action->place.stage = action->message.stage;
    action->place.sinks.packed = actions_copy_bytes(q, action->place.sinks.packed);
}

/* Queues an action, with a copy of the message. */
static void emit(struct placement *p, enum placement_action_type type, uint64_t peer,
        const struct control_placing *message)
{
    struct placement_action action = {.type = type, .peer = peer, .message = *message};

    if (message->placements_count > 0) {
        action.place = message->placements[0];
    }
    copy_data(&p->actions, &action);
    *(struct placement_action *)actions_push(&p->actions) = action;
}

/* Returns whether queries ask this member for its sink. */
static bool is_participant(const struct shuffle_member_entry *entry)
{
    const struct shuffle_member *facts = &entry->facts;

    return entry->is_member && facts->live && facts->speaks_weft &&
           (facts->active || facts->draining);
}

/* Returns whether the member has failed to answer a query in time, and has sent nothing since. */
static bool is_silent(const struct placement *p, uint64_t id)
{
    return array_has_u64(p->silent, p->silent_count, id);
}

/* Notes that the member has sent a message, so that queries wait for it again. */
static void end_silence(struct placement *p, uint64_t id)
{
    uint64_t *silent = array_find_id(p->silent, p->silent_count, sizeof(*silent), id);

    if (silent != NULL) {
        *silent = p->silent[--p->silent_count];
    }
}

/* --- the table of queries --- */

static struct placement_query *find_query(const struct placement *p, struct bytes stage)
{
    return array_find_text(p->queries, p->queries_count, sizeof(*p->queries), stage);
}

static struct placement_member *find_member(const struct placement_query *query, uint64_t id)
{
    return sort_find_id(query->members, query->members_count, sizeof(*query->members), id);
}

static void clear_in_force(struct placement_query *query)
{
    while (query->in_force_count > 0) {
        shuffle_placement_free_sinks(&query->in_force[--query->in_force_count].sinks);
    }
}

/* --- beginning --- */

/* Adds this node and all members that take part in placements. */
static void add_members(const struct placement *p, struct placement_query *query)
{
    query->members = xcalloc(p->members->count + 1, sizeof(*query->members));
    query->members[query->members_count++].id = p->options.id;
    for (size_t i = 0; i < p->members->count; i++) {
        uint64_t id = p->members->items[i].facts.id;

        if (is_participant(&p->members->items[i])) {
            query->members[query->members_count++] =
                    (struct placement_member){.id = id, .is_silent = is_silent(p, id)};
        }
    }
    qsort(query->members, query->members_count, sizeof(*query->members), sort_compare_id);
}

/* Starts the query again, so that every member has to answer. It gets its ballot only at
 * `begin_ms`, because other nodes may use higher ballots until then. */
static void restart(struct placement *p, struct placement_query *query, uint64_t begin_ms)
{
    query->ballot = 0;
    query->begun_ms = begin_ms;
    query->due_ms = begin_ms;
    query->deadline_ms = begin_ms + SILENT_INTERVALS * p->options.interval_ms;
    clear_in_force(query);
    for (size_t i = 0; i < query->members_count; i++) {
        query->members[i].has_answered = false;
    }
}

/* Begins a query for the stage unless one is running, and notes that `node` wants the result. */
static void begin_query(
        struct placement *p, uint64_t now_ms, struct bytes stage, uint64_t node, uint64_t want)
{
    struct placement_query *query = find_query(p, stage);
    struct placement_member *member;

    if (query == NULL) {
        if (p->queries_count == PLACEMENT_STAGES_MAX) {
            /* The requesting node will ask again. */
            return;
        }
        query = ARRAY_PUSH(p->queries, p->queries_count);
        *query = (struct placement_query){.ballot = 0};
        memcpy(query->stage, stage.data, stage.size);
        add_members(p, query);
        restart(p, query, now_ms);
    }
    query->want = MAX(query->want, want);
    member = find_member(query, node);
    /* A node that has joined since the query began is served by the next query. */
    if (member != NULL) {
        member->wants_result = true;
    }
}

/* --- answers --- */

static void note_in_force(struct placement_query *query, const struct shuffle_wire_sinks *sinks)
{
    for (size_t i = 0; i < query->in_force_count; i++) {
        struct placement_in_force *known = &query->in_force[i];

        if (known->sinks.epoch == sinks->epoch && bytes_equal(known->sinks.packed, sinks->packed)) {
            known->reports++;
            return;
        }
    }
    if (query->in_force_count < PLACEMENT_IN_FORCE_MAX) {
        struct placement_in_force added = {.reports = 1};

        shuffle_placement_copy_sinks(&added.sinks, sinks);
        query->in_force[query->in_force_count++] = added;
    }
}

/* Notes a member's answer, which contains its sink and the placement in force there. */
static void on_answer(struct placement *p, uint64_t from, const struct control_placing *message)
{
    struct placement_query *query = find_query(p, message->stage);
    struct placement_member *member = query == NULL ? NULL : find_member(query, from);

    if (member == NULL || member->has_answered || query->ballot == 0 ||
            message->ballot != query->ballot) {
        return;
    }
    member->has_answered = true;
    member->generation = message->generation;
    member->number = message->number;
    if (message->placements_count > 0) {
        note_in_force(query, &message->placements[0].sinks);
    }
}

/* Retries a query that a member has rejected in favour of a higher ballot, with exponential
 * back-off. The time that the rejection has taken measures the round trip, and other nodes leave
 * the leader two of those to finish its query. */
static void on_reject(
        struct placement *p, uint64_t now_ms, const struct control_placing *message, bool is_leader)
{
    struct placement_query *query = find_query(p, message->stage);
    uint64_t yield_ms;

    if (query == NULL || query->ballot == 0 || message->ballot < query->ballot) {
        return;
    }
    yield_ms = is_leader ? 0 : 2 * (now_ms - query->begun_ms);
    query->back_off_ms = MAX(2 * query->back_off_ms, MAX(yield_ms, BACK_OFF_MIN_MS));
    query->back_off_ms = MIN(query->back_off_ms, BACK_OFF_MAX_MS);
    restart(p, query, now_ms + yield_ms + prng_below(&p->prng, query->back_off_ms));
}

static void remove_query(struct placement *p, struct placement_query *query)
{
    clear_in_force(query);
    free(query->members);
    *query = p->queries[--p->queries_count];
    p->queries[p->queries_count].members = NULL; /* The vacated slot owns nothing. */
}

/* Ends the stage's query if only this node wants its result, because it already has an answer. */
static void withdraw_query(struct placement *p, struct bytes stage)
{
    struct placement_query *query = find_query(p, stage);

    if (query == NULL) {
        return;
    }
    for (size_t i = 0; i < query->members_count; i++) {
        if (query->members[i].wants_result && query->members[i].id != p->options.id) {
            return;
        }
    }
    remove_query(p, query);
}

/* --- the result --- */

/* A member that has not answered is represented by the sink that it publishes in gossip, unless
 * that sink belongs to a handle. */
static struct shuffle_sink_id sink_of(const struct placement *p,
        const struct placement_query *query, const struct placement_member *member)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(p->members, member->id);
    uint64_t number;

    if (member->id != p->options.id && (entry == NULL || !shuffle_members_is_usable(entry))) {
        return (struct shuffle_sink_id){.node = member->id};
    }
    if (member->has_answered || entry == NULL) {
        return (struct shuffle_sink_id){member->id, member->generation, member->number};
    }
    number = shuffle_members_find_sink(entry, bytes_text(query->stage));
    return (struct shuffle_sink_id){
            member->id, entry->facts.generation, shuffle_is_handle_number(number) ? 0 : number};
}

/* Lists the sinks that the stage has at present. The result points into the memory of `w`. */
static struct shuffle_wire_sinks list_sinks(
        const struct placement *p, const struct placement_query *query, struct writer *w)
{
    for (size_t i = 0; i < query->members_count; i++) {
        struct shuffle_sink_id sink = sink_of(p, query, &query->members[i]);

        if (sink.number != 0 && w->size < SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES) {
            shuffle_wire_put_sink(w, &sink);
        }
    }
    return (struct shuffle_wire_sinks){.packed = writer_bytes(w)};
}

/* Reduces `present` to the sinks that are also in the placement in force. If a sink of that
 * placement is missing although its node is alive, the placement is about to end, and all present
 * sinks form the next one. The sinks that are in both accept that next placement only after the old
 * one has ended. If the placement in force shares no sink with `present`, the result is empty,
 * because nothing may be placed now. */
static void restrict_to_in_force(const struct placement *p,
        const struct shuffle_wire_sinks *in_force, struct shuffle_wire_sinks *present,
        uint8_t *memory)
{
    struct writer w = writer_of(memory, in_force->packed.size);
    bool is_ending = false;

    for (size_t i = 0; i < shuffle_wire_sinks_count(in_force); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(in_force, i);

        if (shuffle_wire_has_sink(present, &sink)) {
            shuffle_wire_put_sink(&w, &sink);
        } else if (sink.node == p->options.id ||
                   !shuffle_members_is_dead(p->members, sink.node, sink.generation)) {
            is_ending = true;
        }
    }
    if (!is_ending || w.size == 0) {
        *present =
                (struct shuffle_wire_sinks){.epoch = in_force->epoch, .packed = writer_bytes(&w)};
    }
}

/* Returns the latest placement in force. If several have the same epoch, it picks the placement
 * that most sinks report, because a source may be in the middle of trying a different placement. */
static const struct shuffle_wire_sinks *latest_in_force(const struct placement_query *query)
{
    const struct placement_in_force *best = NULL;

    for (size_t i = 0; i < query->in_force_count; i++) {
        const struct placement_in_force *other = &query->in_force[i];

        if (best == NULL || other->sinks.epoch > best->sinks.epoch ||
                (other->sinks.epoch == best->sinks.epoch && other->reports > best->reports)) {
            best = other;
        }
    }
    return best == NULL ? NULL : &best->sinks;
}

/* --- placements that are reused for a second --- */

static void drop_expired(struct placement *p, uint64_t now_ms)
{
    size_t old = 0;

    while (old < p->recent_count && now_ms >= p->recent[old].until_ms) {
        free((void *)(uintptr_t)p->recent[old++].packed.data);
    }
    if (old > 0) {
        array_remove(p->recent, &p->recent_count, 0, old, sizeof(*p->recent));
    }
}

/* If the stage was placed within the last second, replaces `sinks` with the sinks of that
 * placement. Otherwise remembers `sinks` for a second. */
static void reuse_or_remember(struct placement *p, uint64_t now_ms,
        const struct placement_query *query, struct shuffle_wire_sinks *sinks)
{
    struct placement_recent *recent;
    uint8_t *copy;

    drop_expired(p, now_ms);
    for (size_t i = p->recent_count; i > 0; i--) {
        recent = &p->recent[i - 1];
        if (strcmp(recent->stage, query->stage) == 0 &&
                recent->packed.size >= query->want * SHUFFLE_SINK_BYTES &&
                shuffle_wire_has_all_sinks(
                        sinks, &(struct shuffle_wire_sinks){.packed = recent->packed})) {
            sinks->packed = recent->packed;
            return;
        }
    }
    if (sinks->packed.size == 0 || p->recent_count == PLACEMENT_STAGES_MAX) {
        return;
    }
    recent = ARRAY_PUSH(p->recent, p->recent_count);
    copy = xmemdup(sinks->packed.data, sinks->packed.size);
    *recent = (struct placement_recent){
            .until_ms = now_ms + PLACEMENT_REUSE_MS, .packed = bytes_of(copy, sinks->packed.size)};
    memcpy(recent->stage, query->stage, sizeof(recent->stage));
}

static void announce(struct placement *p, const struct placement_query *query,
        const struct shuffle_wire_sinks *sinks)
{
    const struct shuffle_cut_placement place = {bytes_text(query->stage), *sinks};
    const struct control_placing message = {.step = CONTROL_PLACED,
            .stage = place.stage,
            .placements = &place,
            .placements_count = sinks->packed.size > 0 ? 1 : 0};

    for (size_t i = 0; i < query->members_count; i++) {
        if (query->members[i].wants_result) {
            emit(p, PLACEMENT_SEND, query->members[i].id, &message);
        }
    }
}

static void finish_query(struct placement *p, uint64_t now_ms, struct placement_query *query)
{
    const struct shuffle_wire_sinks *in_force = latest_in_force(query);
    size_t present_bytes = query->members_count * SHUFFLE_SINK_BYTES;
    size_t in_force_bytes = in_force == NULL ? 0 : in_force->packed.size;
    uint8_t *memory = xmalloc(present_bytes + in_force_bytes);
    struct writer w = writer_of(memory, present_bytes);
    struct shuffle_wire_sinks sinks = list_sinks(p, query, &w);

    if (in_force != NULL) {
        restrict_to_in_force(p, in_force, &sinks, memory + present_bytes);
    } else {
        reuse_or_remember(p, now_ms, query, &sinks);
    }
    announce(p, query, &sinks);
    free(memory);
    remove_query(p, query);
}

/* --- the progress of queries --- */

/* Returns whether the member still takes part and has not answered. */
static bool is_missing(const struct placement *p, const struct placement_member *member)
{
    const struct shuffle_member_entry *entry;

    if (member->has_answered) {
        return false;
    }
    entry = shuffle_members_find(p->members, member->id);
    return member->id == p->options.id || (entry != NULL && is_participant(entry));
}

/* Returns whether every member that the query waits for has answered. */
static bool is_complete(const struct placement *p, const struct placement_query *query)
{
    for (size_t i = 0; i < query->members_count; i++) {
        if (!query->members[i].is_silent && is_missing(p, &query->members[i])) {
            return false;
        }
    }
    return true;
}

/* Remembers the members that did not answer, so that later queries do not wait for them. */
static void note_silent(struct placement *p, const struct placement_query *query)
{
    for (size_t i = 0; i < query->members_count; i++) {
        if (is_missing(p, &query->members[i]) && !is_silent(p, query->members[i].id)) {
            *ARRAY_PUSH(p->silent, p->silent_count) = query->members[i].id;
        }
    }
}

static void send(struct placement *p, uint64_t now_ms, struct placement_query *query)
{
    struct control_placing message = {.step = CONTROL_LIST, .stage = bytes_text(query->stage)};

    if (query->ballot == 0) {
        query->ballot = ++p->ballot;
    }
    message.ballot = query->ballot;
    query->due_ms = now_ms + PLACEMENT_REPEAT_MS;
    for (size_t i = 0; i < query->members_count; i++) {
        if (!query->members[i].has_answered) {
            emit(p, PLACEMENT_SEND, query->members[i].id, &message);
        }
    }
}

/* Sends the messages that are due, and finishes the queries that need no more answers. */
static void advance_queries(struct placement *p, uint64_t now_ms)
{
    for (size_t i = 0; i < p->queries_count;) {
        if (now_ms >= p->queries[i].due_ms) {
            send(p, now_ms, &p->queries[i]);
        }
        if (now_ms >= p->queries[i].deadline_ms || is_complete(p, &p->queries[i])) {
            note_silent(p, &p->queries[i]);
            finish_query(p, now_ms, &p->queries[i]);
        } else {
            i++;
        }
    }
}

/* --- requests of local sources --- */

/* Returns the live, active node with the lowest id, or this node if there is none. */
static uint64_t find_leader(const struct placement *p)
{
    for (size_t i = 0; i < p->members->count; i++) {
        const struct shuffle_member_entry *entry = &p->members->items[i];

        if (shuffle_members_is_usable(entry) &&
                (!p->is_active || entry->facts.id < p->options.id)) {
            return entry->facts.id;
        }
    }
    return p->options.id;
}

static struct placement_request *find_request(const struct placement *p, struct bytes stage)
{
    return array_find_text(p->requests, p->requests_count, sizeof(*p->requests), stage);
}

/* Asks the leader for the placement, or runs the query on this node. */
static void ask_for_placement(
        struct placement *p, uint64_t now_ms, struct placement_request *request)
{
    const struct control_placing message = {
            .step = CONTROL_ASK, .stage = bytes_text(request->stage), .number = request->want};
    uint64_t leader = find_leader(p);

    request->due_ms = now_ms + PLACEMENT_REPEAT_MS;
    if (leader == p->options.id || now_ms >= request->takeover_ms || is_silent(p, leader)) {
        begin_query(p, now_ms, message.stage, p->options.id, request->want);
    } else {
        emit(p, PLACEMENT_SEND, leader, &message);
    }
}

void placement_request(struct placement *p, uint64_t now_ms, struct bytes stage, uint32_t want)
{
    struct placement_request *request = find_request(p, stage);

    if (request == NULL) {
        request = ARRAY_PUSH(p->requests, p->requests_count);
        *request = (struct placement_request){
                .due_ms = now_ms, .takeover_ms = now_ms + p->options.interval_ms};
        memcpy(request->stage, stage.data, stage.size);
    }
    request->want = MAX(request->want, want);
    placement_tick(p, now_ms);
}

/* --- messages --- */

static void on_placed(struct placement *p, const struct control_placing *message)
{
    struct placement_request *request = find_request(p, message->stage);

    if (request != NULL) {
        emit(p, PLACEMENT_PLACED, 0, message);
        *request = p->requests[--p->requests_count];
        withdraw_query(p, message->stage);
    }
}

static bool is_below(uint64_t ballot, uint64_t node, uint64_t other_ballot, uint64_t other_node)
{
    return ballot < other_ballot || (ballot == other_ballot && node < other_node);
}

/* Promises that node's ballot. Returns false if this node has answered a higher ballot of another
 * node. */
static bool promise(struct placement *p, uint64_t ballot, uint64_t node)
{
    struct placement_promise *last = &p->promise;

    if (node == last->node) {
        if (is_below(ballot, node, last->other_ballot, last->other_node)) {
            return false;
        }
        last->ballot = MAX(last->ballot, ballot);
        return true;
    }
    if (is_below(ballot, node, last->ballot, last->node)) {
        return false;
    }
    *last = (struct placement_promise){ballot, node, last->ballot, last->node};
    return true;
}

static void on_query(
        struct placement *p, uint64_t now_ms, uint64_t from, const struct control_placing *message)
{
    struct placement_request *request = find_request(p, message->stage);
    struct control_placing reject = *message;

    if (!promise(p, message->ballot, from)) {
        reject.step = CONTROL_REJECT;
        reject.ballot = p->promise.ballot;
        emit(p, PLACEMENT_SEND, from, &reject);
        return;
    }
    emit(p, PLACEMENT_REPORT, from, message);
    /* Another node is already running the query, so give it time to finish. */
    if (request != NULL && from != p->options.id) {
        request->takeover_ms = now_ms + (SILENT_INTERVALS + 1) * p->options.interval_ms;
    }
}

static void on_message(
        struct placement *p, uint64_t now_ms, uint64_t from, const struct control_placing *message)
{
    p->ballot = MAX(p->ballot, message->ballot);
    switch (message->step) {
    case CONTROL_ASK:
        begin_query(p, now_ms, message->stage, from, message->number);
        break;
    case CONTROL_LIST:
        on_query(p, now_ms, from, message);
        break;
    case CONTROL_SINK:
        on_answer(p, from, message);
        break;
    case CONTROL_REJECT:
        on_reject(p, now_ms, message, find_leader(p) == p->options.id);
        break;
    case CONTROL_PLACED:
        on_placed(p, message);
        break;
    }
}

/* A node that gossip does not know yet gets no answer, because a query would miss that node's own
 * sinks. */
void placement_receive(
        struct placement *p, uint64_t now_ms, uint64_t from, const struct control_placing *message)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(p->members, from);

    if (from == p->options.id || (entry != NULL && is_participant(entry))) {
        end_silence(p, from);
        on_message(p, now_ms, from, message);
    }
    placement_tick(p, now_ms);
}

void placement_report(struct placement *p, uint64_t peer, const struct control_placing *message,
        const struct shuffle_sink_id *sink, const struct shuffle_wire_sinks *in_force)
{
    const struct shuffle_cut_placement place = {message->stage, *in_force};
    const struct control_placing answer = {.step = CONTROL_SINK,
            .stage = message->stage,
            .ballot = message->ballot,
            .generation = sink->generation,
            .number = sink->number,
            .placements = &place,
            .placements_count = in_force->packed.size > 0 ? 1 : 0};

    emit(p, PLACEMENT_SEND, peer, &answer);
}

void placement_unreachable(struct placement *p, uint64_t now_ms, uint64_t peer)
{
    bool is_leader = peer == find_leader(p);

    for (size_t i = 0; is_leader && i < p->requests_count; i++) {
        p->requests[i].takeover_ms = now_ms;
        p->requests[i].due_ms = now_ms;
    }
    for (size_t i = 0; i < p->queries_count; i++) {
        for (size_t k = 0; k < p->queries[i].members_count; k++) {
            p->queries[i].members[k].is_silent |= p->queries[i].members[k].id == peer;
        }
    }
    placement_tick(p, now_ms);
}

/* --- life cycle, time and actions --- */

void placement_init(struct placement *p, const struct placement_options *options,
        const struct shuffle_members *members)
{
    *p = (struct placement){.options = *options, .members = members};
    prng_init(&p->prng, options->seed);
    actions_init(&p->actions, sizeof(struct placement_action));
}

void placement_close(struct placement *p)
{
    free(p->requests);
    while (p->queries_count > 0) {
        remove_query(p, p->queries);
    }
    drop_expired(p, UINT64_MAX);
    free(p->recent);
    free(p->queries);
    free(p->silent);
    actions_close(&p->popped);
    actions_close(&p->actions);
}

void placement_set_active(struct placement *p, uint64_t now_ms, bool is_active)
{
    p->is_active = is_active;
    placement_tick(p, now_ms);
}

void placement_tick(struct placement *p, uint64_t now_ms)
{
    for (size_t i = 0; i < p->requests_count; i++) {
        if (now_ms >= p->requests[i].due_ms) {
            ask_for_placement(p, now_ms, &p->requests[i]);
        }
    }
    advance_queries(p, now_ms);
}

uint64_t placement_deadline_ms(const struct placement *p)
{
    uint64_t first_ms = UINT64_MAX;

    for (size_t i = 0; i < p->requests_count; i++) {
        first_ms = MIN(first_ms, p->requests[i].due_ms);
    }
    for (size_t i = 0; i < p->queries_count; i++) {
        first_ms = MIN(first_ms, p->queries[i].due_ms);
        first_ms = MIN(first_ms, p->queries[i].deadline_ms);
    }
    return first_ms;
}

bool placement_next(struct placement *p, uint64_t now_ms, struct placement_action *action)
{
    const struct placement_action *oldest;

    while ((oldest = actions_pop(&p->actions)) != NULL) {
        *action = *oldest;
        /* The next call may reuse the memory of the queue. */
        actions_close(&p->popped);
        copy_data(&p->popped, action);
        action->message.placements = &action->place;
        if (action->type != PLACEMENT_SEND || action->peer != p->options.id) {
            return true;
        }
        placement_receive(p, now_ms, action->peer, &action->message);
    }
    return false;
}
