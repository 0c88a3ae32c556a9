#include "tests/sim/peers/scripts.h"

enum {
    TICK_MS = 5,
    TICK_US = 1000 * TICK_MS,
    NODES_MAX = 7,
    DRAIN_MAX = 1 << 14,
    RECORD_MAX_BYTES = 1 << 20,
};

struct program {
    struct library *library;
    const struct script_step *step;
    const struct script_step *loop;
    uint64_t done; /* The progress towards the step's `count`. */
    uint64_t meetings;
    uint64_t batch_records;
    uint64_t batch_us;
    uint64_t working_records; /* These are finished at `busy_until_us`. */
    uint64_t busy_until_us;
    uint64_t call_began_ms;
    struct peer_send send;
    struct weft_message message;
};

struct run {
    struct world *w;
    const struct script_setup *setup;
    struct script_result result;
    uint64_t unfinished;
    struct program programs[NODES_MAX + 1];
    struct weft_message drained[DRAIN_MAX];
    uint8_t zeros[RECORD_MAX_BYTES];
};

/* Begins or continues the call, and returns whether it has succeeded. */
static bool make_call(const struct run *r, struct program *p, struct peer_call call)
{
    int rc;

    if (p->library->is_sleeping) {
        rc = library_continue(p->library);
    } else {
        p->call_began_ms = world_now_ms(r->w);
        rc = library_begin(p->library, &call);
    }
    if (rc != WEFT_OK && rc != PEER_CALL_SLEEPS && !(rc == WEFT_AGAIN && call.timeout_ms == 0)) {
        world_fail(r->w, p->library->node, "has a failed call: %s",
                p->library->call.outcome.reason.text);
    }
    return rc == WEFT_OK;
}

static void send_next(struct run *r, struct program *p)
{
    bool is_record = p->step->action == SCRIPT_SEND;
    const struct peer_send record = {
            .node = p->step->to, .content = bytes_of(r->zeros, p->step->bytes)};
    const struct peer_send barrier = {.node = p->done + 1,
            .kind = SHUFFLE_ENVELOPE_BARRIER,
            .content = bytes_of(r->zeros, SHUFFLE_BARRIER_BYTES)};
    const struct peer_call call = {.kind = PEER_CALL_SEND,
            .timeout_ms = r->setup->timeout_ms == 0 ? -1 : r->setup->timeout_ms,
            .sends = &p->send,
            .sends_count = 1};

    if (!p->library->is_sleeping) {
        p->send = is_record ? record : barrier;
    }
    if (make_call(r, p, call)) {
        p->done++;
        r->unfinished += is_record;
    }
    r->result.ahead = MAX(r->result.ahead, r->unfinished);
    r->result.send_ms = MAX(r->result.send_ms, world_now_ms(r->w) - p->call_began_ms);
}

static void add_to_batch(const struct run *r, struct program *p, const struct weft_message *m)
{
    if (m->kind == WEFT_MESSAGE_BARRIER) {
        return;
    }
    assert(m->kind == WEFT_MESSAGE_RECORD);
    p->batch_records++;
    if (p->library->node == 1) {
        p->batch_us += r->setup->record_us + r->setup->kilobyte_us * m->record.size / 1000;
    }
}

static bool receive(const struct run *r, struct program *p, int timeout_ms)
{
    const struct peer_call call = {
            .kind = PEER_CALL_RECEIVE, .timeout_ms = timeout_ms, .message = &p->message};

    if (!make_call(r, p, call)) {
        return false;
    }
    add_to_batch(r, p, &p->message);
    return true;
}

static void drain(struct run *r, struct program *p)
{
    size_t count;

    peer_handle_begin_receive(&p->library->handle, 1);
    count = peer_handle_drain(&p->library->handle, r->drained, DRAIN_MAX);
    for (size_t i = 0; i < count; i++) {
        add_to_batch(r, p, &r->drained[i]);
    }
}

static void work(const struct run *r, struct program *p, uint64_t fixed_ms)
{
    p->busy_until_us = MAX(p->busy_until_us, r->w->now_us) + p->batch_us + 1000 * fixed_ms;
    p->working_records = p->batch_records;
    p->batch_records = 0;
    p->batch_us = 0;
}

static void process_next(const struct run *r, struct program *p)
{
    if (receive(r, p, -1)) {
        p->done += p->step->action == SCRIPT_PROCESS || p->message.kind == WEFT_MESSAGE_BARRIER;
        work(r, p, 0);
    }
}

static bool meet(const struct run *r, struct program *p)
{
    if (p->done++ == 0) {
        p->meetings++;
    }
    work(r, p, TICK_MS);
    return r->programs[p->step->to].meetings >= p->meetings;
}

/* Makes at most one call, and returns whether the step is complete. */
static bool advance(struct run *r, struct program *p)
{
    switch (p->step->action) {
    case SCRIPT_REPEAT:
        p->step = p->loop;
        return false;
    case SCRIPT_LOOP:
        p->loop = p->step;
        return true;
    case SCRIPT_STOP:
        work(r, p, TICK_MS);
        return false;
    case SCRIPT_SEND:
    case SCRIPT_BARRIER:
        send_next(r, p);
        break;
    case SCRIPT_FLUSH:
        return make_call(r, p, (struct peer_call){.kind = PEER_CALL_FLUSH, .timeout_ms = -1});
    case SCRIPT_PROCESS:
    case SCRIPT_ALIGN:
        process_next(r, p);
        break;
    case SCRIPT_RESUME:
        peer_handle_resume(&p->library->handle, 0);
        return true;
    case SCRIPT_RECEIVE:
        p->done += receive(r, p, -1);
        break;
    case SCRIPT_DRAIN:
        drain(r, p);
        return true;
    case SCRIPT_COLLECT:
        return !receive(r, p, 0);
    case SCRIPT_WORK:
        work(r, p, p->step->count);
        return true;
    case SCRIPT_SWITCH:
        p->library = p->library->sibling;
        return true;
    case SCRIPT_MEET:
        return meet(r, p);
    }
    return p->done == p->step->count;
}

static void run_tick(struct run *r, struct program *p)
{
    while (p->busy_until_us < r->w->now_us + TICK_US) {
        if (p->library->node == 1) {
            r->result.records += p->working_records;
        }
        r->unfinished -= p->working_records;
        p->working_records = 0;
        if (advance(r, p)) {
            p->step++;
            p->done = 0;
        } else if (p->library->is_sleeping) {
            break;
        }
    }
    library_tend(p->library);
}

static struct world *open_world(const struct script_setup *setup)
{
    struct world *w = world_open(&(struct world_options){.nodes = setup->nodes,
            .seed = 1,
            .link = {.delay_us = 500 * MAX(setup->round_trip_ms, 1)},
            .buffer_bytes = 4 << 20,
            .node_template = harness_settings(500, NULL)});

    world_run(w, 5000);
    return w;
}

struct script_result scripts_run(const struct script_setup *setup,
        const struct script_step scripts[SCRIPT_ROLES_MAX][SCRIPT_STEPS_MAX])
{
    struct run *r = xcalloc(1, sizeof(*r));
    const struct script_step *script = scripts[0];
    struct script_result result;

    assert(setup->nodes <= NODES_MAX);
    r->setup = setup;
    r->w = open_world(setup);
    for (uint64_t node = 1; node <= setup->nodes; node++) {
        if (node <= SCRIPT_ROLES_MAX && scripts[node - 1][0].action != SCRIPT_REPEAT) {
            script = scripts[node - 1];
        }
        r->programs[node] = (struct program){.library = library_open(r->w, node, setup->options),
                .step = script,
                .loop = script};
        (void)library_open_sibling(r->programs[node].library, setup->options);
    }
    world_run(r->w, 2000);
    for (uint64_t ms = 0; ms < 1000 * setup->seconds; ms += TICK_MS) {
        for (uint64_t node = 1; node <= setup->nodes; node++) {
            run_tick(r, &r->programs[node]);
        }
        world_run(r->w, TICK_MS);
    }
    for (uint64_t node = 1; node <= setup->nodes; node++) {
        library_close(r->programs[node].library->sibling, true);
        library_close(r->programs[node].library, true);
    }
    world_free(r->w);
    result = r->result;
    free(r);
    return result;
}
