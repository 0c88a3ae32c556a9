#include "tests/sim/peers/event_loops.h"

#include "base/macros.h"

enum {
    PASSES = 4,
    LARGE_BYTES = 24 << 10,
};

static uint64_t below(const struct event_loops *all, uint64_t limit)
{
    return prng_below(world_rng(all->w), limit);
}

static uint64_t now_ms(const struct event_loops *all)
{
    return all->w->now_us / 1000;
}

/* --- life cycle --- */

void event_loop_start(struct event_loops *all, uint64_t node)
{
    struct event_loop *loop = &all->loops[node];

    if (loop->calls == NULL) {
        loop->calls = xcalloc(LOOP_CALLS_MAX, sizeof(*loop->calls));
        loop->calls_count = 1;
    }
    loop->library = all->open(all->w, node, all->options);
    loop->loans = (struct loans){.w = all->w, .node = node};
    peer_tasks_init(&loop->tasks, &loop->library->handle);
    peer_task_init(&loop->receiver.core, &loop->tasks, LOOP_SENDERS + 1);
    for (size_t i = 0; i < LOOP_SENDERS; i++) {
        loop->senders[i] = (struct loop_task){.flushed_calls = loop->calls_count};
        peer_task_init(&loop->senders[i].core, &loop->tasks, i + 1);
        loop->senders[i].core.options = i < 2 * node ? WEFT_TASK_OVERTAKE : 0;
    }
}

static void excuse_all(struct event_loop *from, uint64_t to)
{
    for (uint64_t i = 0; i < from->calls_count; i++) {
        if (from->calls[i].fates[to] != LOOP_UNSENT) {
            from->calls[i].fates[to] = LOOP_EXCUSED;
        }
    }
}

void event_loop_crash(struct event_loops *all, uint64_t node)
{
    struct event_loop *loop = &all->loops[node];

    all->loans += loop->loans.lent;
    all->loans_at_crashes += loop->loans.lent - loop->loans.released;
    library_close(loop->library, true);
    loans_close(&loop->loans);
    loop->library = NULL;
    peer_tasks_close(&loop->tasks);
    peer_task_close(&loop->receiver.core);
    for (size_t i = 0; i < LOOP_SENDERS; i++) {
        peer_task_close(&loop->senders[i].core);
    }
    for (uint64_t other = 1; other <= LOOP_NODES; other++) {
        excuse_all(loop, other);
        excuse_all(&all->loops[other], node);
    }
}

bool event_loops_are_finished(const struct event_loops *all)
{
    for (const struct event_loop *loop = all->loops + 1; loop <= all->loops + LOOP_NODES; loop++) {
        for (size_t i = 0; i < LOOP_SENDERS; i++) {
            if (!loop->senders[i].is_finished) {
                return false;
            }
        }
        for (uint64_t i = 0; i < loop->calls_count * LOOP_NODES; i++) {
            const struct loop_call *call = &loop->calls[i / LOOP_NODES];
            uint64_t to = 1 + i % LOOP_NODES;

            if (call->fates[to] == LOOP_FLUSHED && !call->has_arrived[to]) {
                return false;
            }
        }
    }
    return true;
}

/* --- receiving --- */

static void check_arrival(struct event_loops *all, uint64_t node, uint64_t from, uint64_t index)
{
    struct event_loop *loop = &all->loops[node];
    struct loop_call *call = &all->loops[from].calls[index];

    if (call->fates[node] == LOOP_UNSENT || call->has_arrived[node]) {
        world_fail(all->w, node, "a message has arrived that was not sent, or has arrived twice");
    }
    if (index < loop->latest_ordered[from] || (index < loop->latest[from] && !call->may_overtake)) {
        world_fail(all->w, node, "a message has been overtaken");
    }
    all->overtakings += index < loop->latest[from];
    all->arrivals++;
    call->has_arrived[node] = true;
    loop->latest[from] = MAX(loop->latest[from], index);
    if (!call->may_overtake) {
        loop->latest_ordered[from] = index;
    }
}

/* After its index, a large record repeats one byte. */
static uint8_t filling_of(uint64_t index)
{
    return (uint8_t)(index % 251);
}

static bool is_intact(struct weft_record record, uint64_t index)
{
    const char *rest = record.data + sizeof(index);

    return record.size != LARGE_BYTES ||
           ((uint8_t)rest[0] == filling_of(index) &&
                   memcmp(rest, rest + 1, LARGE_BYTES - sizeof(index) - 1) == 0);
}

static void receive(struct event_loops *all, uint64_t node)
{
    struct event_loop *loop = &all->loops[node];
    const struct weft_message *m = &loop->message;
    struct error err;
    uint64_t index;
    int rc;

    if (!peer_task_is_pending(&loop->receiver.core)) {
        peer_handle_begin_receive(&loop->library->handle, loop->receiver.core.id);
    }
    loop->receiver.request = (struct peer_call){
            .kind = PEER_CALL_RECEIVE, .timeout_ms = -1, .message = &loop->message};
    rc = peer_task_run(&loop->receiver.core, &loop->receiver.request, &err);
    if (rc != WEFT_OK && rc != WEFT_PENDING) {
        world_fail(all->w, node, "a receive has failed: %s", err.text);
    }
    if (rc == WEFT_OK && m->kind == WEFT_MESSAGE_RECORD) {
        memcpy(&index, m->record.data, sizeof(index));
        if (!is_intact(m->record, index)) {
            world_fail(all->w, node, "a record is damaged");
        }
        check_arrival(all, node, m->from, index);
    } else if (rc == WEFT_OK && m->kind == WEFT_MESSAGE_BARRIER) {
        check_arrival(all, node, m->from, m->barrier.checkpoint);
        peer_handle_resume(&loop->library->handle, m->from);
    }
}

/* --- sending --- */

static void choose_call(struct event_loops *all, struct event_loop *loop, struct loop_task *t)
{
    bool is_barrier = below(all, 8) == 0;
    size_t size = below(all, 4) == 0 ? LARGE_BYTES : sizeof(uint64_t) + below(all, 100);

    t->request = (struct peer_call){.kind = PEER_CALL_FLUSH, .timeout_ms = -1};
    t->earlier_loans = loop->loans.lent;
    if (all->is_ending || loop->calls_count == LOOP_CALLS_MAX || below(all, 100) == 0) {
        return;
    }
    t->request.kind = PEER_CALL_SEND;
    t->request.timeout_ms = below(all, 4) == 0 ? (int)below(all, 50) : -1;
    t->request.sends = t->sends;
    t->request.sends_count = is_barrier ? LOOP_NODES : 1;
    t->numbers[0] = loop->calls_count++;
    loop->calls[t->numbers[0]] = (struct loop_call){.sender = (uint8_t)(t - loop->senders),
            .may_overtake = (t->core.options & WEFT_TASK_OVERTAKE) != 0 && !is_barrier};
    for (size_t i = 0; i < t->request.sends_count; i++) {
        t->sends[i] = (struct peer_send){.node = is_barrier ? i + 1 : 1 + below(all, LOOP_NODES),
                .kind = is_barrier ? SHUFFLE_ENVELOPE_BARRIER : SHUFFLE_ENVELOPE_RECORD,
                .content.size = is_barrier ? sizeof(t->numbers) : size};
    }
}

static void end_flush(struct event_loops *all, uint64_t node, struct loop_task *t, int rc)
{
    struct event_loop *loop = &all->loops[node];

    if (rc != WEFT_OK && !all->has_faults) {
        world_fail(all->w, node, "a flush has failed: %s", t->core.call.outcome.reason.text);
    }
    if (rc == WEFT_OK) {
        library_release(loop->library);
        loans_check_released(&loop->loans, t->earlier_loans);
    }
    all->failed_flushes += rc == PEER_LOSS;
    t->is_finished = all->is_ending && rc != WEFT_AGAIN;
    for (; rc != WEFT_AGAIN && t->flushed_calls < loop->calls_count; t->flushed_calls++) {
        struct loop_call *call = &loop->calls[t->flushed_calls];

        for (uint64_t to = 1; to <= LOOP_NODES && call->sender == t - loop->senders; to++) {
            if (call->fates[to] == LOOP_SENT) {
                call->fates[to] = rc == WEFT_OK ? LOOP_FLUSHED : LOOP_EXCUSED;
            }
        }
    }
}

/* Two thirds of the large records are offered as a loan. */
static bool offers_loan(const struct loop_task *t)
{
    return t->request.sends_count == 1 && t->sends[0].content.size == LARGE_BYTES &&
           t->numbers[0] % 3 != 0;
}

/* The contents exist only during the call, so a sanitizer finds any pointer that is kept. */
static int run_call(struct event_loops *all, struct loans *loans, struct loop_task *t, bool is_new)
{
    uint8_t *content = xcalloc(1, MAX(t->sends[0].content.size, sizeof(t->numbers)));
    struct error err;
    int rc;

    memcpy(content, t->numbers, sizeof(t->numbers));
    if (t->sends[0].content.size == LARGE_BYTES) {
        memset(content + sizeof(uint64_t), filling_of(t->numbers[0]),
                LARGE_BYTES - sizeof(uint64_t));
    }
    for (size_t i = 0; i < t->request.sends_count; i++) {
        t->sends[i].content.data = content;
    }
    if (offers_loan(t)) {
        loans_offer(loans, &t->sends[0]);
    }
    if (is_new && t->request.kind == PEER_CALL_SEND && below(all, 20) == 0) {
        t->core.options |= WEFT_TASK_DEFER;
    }
    rc = peer_task_run(&t->core, &t->request, &err);
    t->core.options &= ~(unsigned)WEFT_TASK_DEFER;
    if (offers_loan(t)) {
        loans_conclude(loans, &t->sends[0]);
    }
    free(content);
    return rc;
}

static void send_or_flush(struct event_loops *all, uint64_t node, struct loop_task *t)
{
    struct event_loop *loop = &all->loops[node];
    bool is_new = !peer_task_is_pending(&t->core);
    uint8_t *place = NULL;
    int rc;

    if (is_new) {
        choose_call(all, loop, t);
    }
    if (is_new && t->request.sends_count == 1 && t->sends[0].content.size != LARGE_BYTES) {
        place = peer_task_reserve(
                &t->core, t->sends[0].node, bytes_of(t->numbers, sizeof(uint64_t)));
    }
    if (place != NULL) {
        memcpy(place, t->numbers, sizeof(uint64_t));
        loop->calls[t->numbers[0]].fates[t->sends[0].node] = LOOP_SENT;
        return;
    }
    rc = run_call(all, &loop->loans, t, is_new);
    for (size_t i = 0; i < t->request.sends_count; i++) {
        enum loop_fate *fate = &loop->calls[t->numbers[0]].fates[t->sends[i].node];

        if (t->sends[i].result == WEFT_OK && *fate == LOOP_UNSENT) {
            *fate = LOOP_SENT;
        }
    }
    if (t->request.kind == PEER_CALL_FLUSH && rc != WEFT_PENDING) {
        end_flush(all, node, t, rc);
    }
}

/* --- the loop --- */

static void maybe_cancel(struct event_loops *all, struct loop_task *t)
{
    uint64_t odds = t->request.kind == PEER_CALL_FLUSH ? 200 : 6;
    bool has_sent = false;

    if (all->is_ending || !peer_task_is_pending(&t->core) || below(all, odds) != 0) {
        return;
    }
    for (size_t i = 0; i < t->request.sends_count; i++) {
        has_sent |= t->sends[i].result == WEFT_OK;
    }
    all->cancelled_offers += offers_loan(t);
    all->partial_barriers += has_sent;
    all->woken_cancellations += t->core.state == PEER_TASK_WOKEN;
    all->cancellations[t->request.kind]++;
    peer_task_cancel(&t->core);
}

static bool may_run(const struct loop_task *t)
{
    return t->core.state == PEER_TASK_WOKEN || (t->core.state == PEER_TASK_IDLE && !t->is_finished);
}

/* Serves the handle only if its descriptor would be readable. */
static void serve(struct event_loops *all, struct event_loop *loop)
{
    peer_tasks_review(&loop->tasks);
    if (library_has_ready_socket(loop->library) ||
            peer_tasks_deadline_ms(&loop->tasks) <= now_ms(all)) {
        (void)peer_handle_advance(&loop->library->handle);
        peer_tasks_review(&loop->tasks);
        peer_tasks_expire(&loop->tasks, now_ms(all));
    }
    while (peer_tasks_next_ready(&loop->tasks) != NULL) {
    }
}

static void make_pass(struct event_loops *all, uint64_t node)
{
    struct event_loop *loop = &all->loops[node];

    serve(all, loop);
    for (size_t turn = 0; turn < LOOP_SENDERS; turn++) {
        struct loop_task *t = &loop->senders[below(all, LOOP_SENDERS)];

        maybe_cancel(all, t);
        for (uint64_t calls = 1 + below(all, 3); calls > 0 && may_run(t); calls--) {
            send_or_flush(all, node, t);
        }
    }
    maybe_cancel(all, &loop->receiver);
    for (int i = 0; i < 50 && all->w->now_us >= loop->busy_until_us && may_run(&loop->receiver);
            i++) {
        receive(all, node);
    }
}

void event_loop_run(struct event_loops *all, uint64_t node)
{
    for (int pass = 0; pass < PASSES; pass++) {
        make_pass(all, node);
        if (below(all, PASSES) == 0) {
            library_tend(all->loops[node].library);
        }
    }
}
