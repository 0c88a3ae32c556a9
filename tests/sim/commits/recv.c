#include "tests/sim/commits/recv.h"

enum {
    STEP_US = 100, /* minimum duration of a step */
    RETRY_US = 500000, /* between two requests for an unknown outcome */
};

static void on_turn(struct world *w, const struct world_event *event);

static void schedule(struct world *w, struct world_recv *r, uint64_t after_us)
{
    const struct recvs *all = recvs_of(w);
    uint64_t at_us = w->now_us + after_us;
    size_t number = 0;

    while (all->items[number] != r) {
        number++;
    }
    if (at_us < r->at_us) {
        r->at_us = at_us;
        world_at(w, at_us, on_turn)->about = number;
    }
}

static void end(struct world *w, struct world_recv *r, const char *why)
{
    world_trace(w, r->node, "recv of %s ends: %s", r->stage, why);
    r->is_running = false;
    r->sink = NULL;
    r->call = NULL;
    r->at_us = UINT64_MAX;
}

/* --- steps --------------------------------------------------------------------- */

static struct world_file *file_at(struct world *w, const struct world_recv *r, const char *name)
{
    struct world_file *f = world_directory_find(&r->directory, name);

    if (f == NULL) {
        world_fail(w, r->node, "recv: there is no file %s", name);
    }
    return f;
}

static void check_free(struct world *w, const struct world_recv *r, const char *name)
{
    if (world_directory_find(&r->directory, name) != NULL) {
        world_fail(w, r->node, "recv: the file %s exists already", name);
    }
}

static void append(struct world *w, struct world_recv *r, const char *from, const char *to)
{
    const struct world_file *source = file_at(w, r, from);
    struct world_file *target = file_at(w, r, to);

    for (size_t i = 0; i < source->count; i++) {
        world_file_append(target, &source->records[i]);
    }
}

static void perform(struct world *w, struct world_recv *r, const struct commit_step *s)
{
    struct world_directory *d = &r->directory;
    struct world_file *f;

    switch (s->kind) {
    case COMMIT_CREATE:
        check_free(w, r, s->name);
        world_directory_change(d, "", s->name);
        break;
    case COMMIT_CHECK:
        check_free(w, r, s->name);
        break;
    case COMMIT_SYNC:
        f = file_at(w, r, s->name);
        f->synced = f->count;
        break;
    case COMMIT_PUBLISH:
        check_free(w, r, s->to);
        world_check_name(w, r, s->to);
        world_directory_change(d, s->name, s->to);
        world_check_files(w, r->stage);
        break;
    case COMMIT_MARK:
    case COMMIT_RESUME:
        world_directory_change(d, s->name, s->to);
        break;
    case COMMIT_APPEND:
        append(w, r, s->name, s->to);
        break;
    case COMMIT_REMOVE:
        world_directory_change(d, s->name, "");
        break;
    case COMMIT_LEAVE:
        break; /* commit_files_owns is the lock */
    case COMMIT_SYNC_DIRECTORY:
        world_directory_sync(d);
        break;
    case COMMIT_ECHO:
        world_put(w, r->sink, SHUFFLE_TAG_MARK, &r->mark);
        break;
    }
}

static bool step(struct world *w, struct world_recv *r, struct commit_files *files)
{
    static const char *const names[] = {[COMMIT_CREATE] = "create",
            [COMMIT_CHECK] = "check",
            [COMMIT_SYNC] = "sync",
            [COMMIT_MARK] = "mark",
            [COMMIT_APPEND] = "append",
            [COMMIT_RESUME] = "resume",
            [COMMIT_PUBLISH] = "publish",
            [COMMIT_REMOVE] = "remove",
            [COMMIT_LEAVE] = "leave",
            [COMMIT_SYNC_DIRECTORY] = "sync the directory",
            [COMMIT_ECHO] = "return the mark"};
    struct commit_step next;

    if (!commit_files_next(files, &next)) {
        return false;
    }
    world_trace(w, r->node, "recv: %s %s %s", names[next.kind], next.name, next.to);
    perform(w, r, &next);
    return true;
}

/* --- the sink ------------------------------------------------------------------------ */

static bool on_step(struct world *w, struct world_program *c)
{
    struct world_recv *r = c->owner;

    if (!step(w, r, &r->files)) {
        return false;
    }
    c->next_us = w->now_us + STEP_US + world_random(w, w->options.store_us);
    return true;
}

static void on_record(struct world *w, struct world_program *c, const struct world_record *record)
{
    struct world_recv *r = c->owner;
    char name[COMMIT_NAME_BYTES];

    r->has_records = true;
    commit_files_records(&r->files);
    (void)step(w, r, &r->files);
    commit_files_name(&r->files.current, name);
    world_file_append(file_at(w, r, name), record);
}

static void on_mark(struct world *w, struct world_program *c, const struct shuffle_wire_mark *mark)
{
    struct world_recv *r = c->owner;
    struct error err;

    r->mark = *mark;
    c->next_us = w->now_us + r->mark_us + (r->has_records ? r->write_us : 0);
    r->has_records = false;
    if (commit_files_mark(&r->files, mark->checkpoint, mark->epoch, &err) != 0) {
        world_fail(w, r->node, "recv: %s", err.text);
    }
}

static void on_outcome(
        struct world *w, struct world_program *c, const struct shuffle_wire_outcome *outcome)
{
    struct world_recv *r = c->owner;
    enum shuffle_outcome_code code = (enum shuffle_outcome_code)outcome->code;

    world_check_decision(w, r->node, outcome->epoch, outcome->checkpoint, code);
    commit_files_outcome(&r->files, outcome->checkpoint, code);
    if (code == SHUFFLE_OUTCOME_COMMITTED && r->files.earliest != UINT64_MAX) {
        schedule(w, r, STEP_US); /* earlier epochs are decided too */
    }
}

static void on_number(struct world *w, struct world_program *c, uint32_t number)
{
    struct world_recv *r = c->owner;

    r->number = number;
    commit_files_set_worker(&r->files, number);
    schedule(w, r, STEP_US); /* for the pass that this needs */
}

/* One of its connections has ended. */
static void on_end(struct world *w, struct world_program *c)
{
    struct world_recv *r = c->owner;

    if (r->is_running) {
        schedule(w, r, 0);
    }
}

static void attach(struct world *w, struct world_recv *r)
{
    r->sink = world_program(w, world_sink(w, &(struct world_sink_options){.node = r->node,
                                                     .stage = r->stage,
                                                     .commits = true,
                                                     .number = r->number}));
    r->sink->owner = r;
    r->sink->on = (struct world_handlers){.step = on_step,
            .record = on_record,
            .mark = on_mark,
            .outcome = on_outcome,
            .number = on_number,
            .ended = on_end};
}

bool world_recv_is_settled(const struct world_recv *r)
{
    for (size_t i = 0; i < r->directory.now.count; i++) {
        if (r->directory.now.items[i].name[0] == '.') {
            return false;
        }
    }
    return r->sink != NULL;
}

/* --- the files of earlier runs ---------------------------------------------------------- */

static void request(struct world *w, struct world_recv *r)
{
    char json[128];

    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"outcome\",\"epoch\":\"%" PRIu64 "\",\"checkpoint\":\"%" PRIu64 "\"}",
            r->file.epoch, r->file.checkpoint);
    r->call = world_program(w, world_call(w, r->node, json));
    r->call->owner = r;
    r->call->on.ended = on_end;
}

/* The first request, for epoch 0, is for the id of the node. */
static void begin(struct world *w, struct world_recv *r)
{
    commit_files_init(
            &r->files, bytes_text(r->stage), w->nodes[r->node]->settings.id, prng_u64(&w->rng));
    r->earlier = r->files;
    r->file = (struct commit_file){.epoch = 0};
    r->name[0] = '\0';
    r->is_any_unknown = false;
    request(w, r);
}

/* Sets `name` and `file`; false if this was the last one. */
static bool find_next(struct world_recv *r)
{
    const struct world_entries *now = &r->directory.now;
    const char *next = "";

    for (size_t i = 0; i < now->count; i++) {
        const char *name = now->items[i].name;

        if (strcmp(name, r->name) > 0 && (next[0] == '\0' || strcmp(name, next) < 0) &&
                commit_files_parse(&r->file, bytes_text(r->stage), name) &&
                !commit_files_owns(&r->files, &r->file)) {
            next = name;
        }
    }
    (void)snprintf(r->name, sizeof(r->name), "%s", next);
    return next[0] != '\0' && commit_files_parse(&r->file, bytes_text(r->stage), r->name);
}

static void settle(struct world *w, struct world_recv *r, enum shuffle_outcome_code code)
{
    if (code == SHUFFLE_OUTCOME_UNKNOWN) {
        r->is_any_unknown = true;
    } else {
        world_check_decision(w, r->node, r->file.epoch, r->file.checkpoint, code);
        commit_files_settle(&r->earlier, &r->file, code);
    }
    schedule(w, r, STEP_US);
}

static void read_answer(struct world *w, struct world_recv *r)
{
    const struct world_program *c = r->call;
    enum shuffle_outcome_code code =
            strstr(c->text, "\"committed\"") != NULL ? SHUFFLE_OUTCOME_COMMITTED
            : strstr(c->text, "\"aborted\"") != NULL ? SHUFFLE_OUTCOME_ABORTED
                                                     : SHUFFLE_OUTCOME_UNKNOWN;

    r->call = NULL;
    if (r->name[0] != '\0') {
        settle(w, r, code);
    } else if (c->state == WORLD_DONE) {
        schedule(w, r, STEP_US);
    } else {
        end(w, r, c->text);
    }
}

/* The later files wait for one without an outcome. The sink attaches meanwhile. */
static void end_pass(struct world *w, struct world_recv *r)
{
    bool is_any_left;

    r->is_any_unknown = false;
    r->name[0] = '\0';
    is_any_left = find_next(r);
    r->name[0] = '\0';
    if (r->sink == NULL) {
        attach(w, r);
    }
    commit_files_passed(&r->files, is_any_left ? r->file.epoch : UINT64_MAX);
    if (is_any_left) {
        schedule(w, r, RETRY_US);
    }
}

static void settle_next(struct world *w, struct world_recv *r)
{
    if (step(w, r, &r->earlier)) {
        schedule(w, r, STEP_US + world_random(w, w->options.store_us));
    } else if (r->files.steps_first < r->files.steps_count) {
        schedule(w, r, STEP_US); /* the command does one thing at a time */
    } else if (!w->nodes[r->node]->is_up) {
        if (r->sink == NULL) {
            end(w, r, "there is no node");
        }
    } else if (r->is_any_unknown || !find_next(r)) {
        end_pass(w, r);
    } else if (r->file.epoch == 0) {
        settle(w, r, SHUFFLE_OUTCOME_ABORTED);
    } else {
        request(w, r);
    }
}

/* --- its life ----------------------------------------------------------------------------- */

static bool is_over(const struct world_program *c)
{
    return c != NULL && world_has_ended(c);
}

static void on_turn(struct world *w, const struct world_event *event)
{
    struct world_recv *r = recvs_of(w)->items[event->about];

    if (r->at_us != event->due_us || r->hangs) {
        return; /* world_recv_hang continues it */
    }
    r->at_us = UINT64_MAX;
    if (is_over(r->sink) && r->sink->is_excluded && w->nodes[r->node]->is_up) {
        r->sink = NULL;
        begin(w, r);
    } else if (is_over(r->sink)) {
        end(w, r, r->sink->text);
    } else if (is_over(r->call)) {
        read_answer(w, r);
    } else if (r->call == NULL) {
        settle_next(w, r);
    }
}

struct world_recv *world_recv(struct world *w, uint64_t node, const char *stage)
{
    return world_recv_beside(w, node, stage, 0);
}

struct world_recv *world_recv_beside(
        struct world *w, uint64_t node, const char *stage, size_t place)
{
    struct recvs *all = recvs_of(w);
    struct world_recv *r = NULL;

    for (size_t i = 0; i < all->count && r == NULL; i++) {
        if (all->items[i]->node == node && all->items[i]->place == place &&
                strcmp(all->items[i]->stage, stage) == 0) {
            r = all->items[i];
        }
    }
    if (r == NULL) {
        r = xcalloc(1, sizeof(*r));
        r->node = node;
        r->place = place;
        (void)snprintf(r->stage, sizeof(r->stage), "%s", stage);
        all->items = grow(all->items, all->count, sizeof(struct world_recv *));
        all->items[all->count++] = r;
    }
    assert(!r->is_running);
    r->is_running = true;
    r->hangs = false;
    r->number = 0;
    r->at_us = UINT64_MAX;
    begin(w, r);
    return r;
}

static void kill_program(struct world *w, struct world_program *c)
{
    if (c != NULL) {
        c->on.ended = NULL;
        world_exit_program(w, c, WORLD_LEFT, bytes_text("the program died"));
    }
}

void world_recv_kill(struct world *w, struct world_recv *r)
{
    struct world_program *sink = r->sink;
    struct world_program *call = r->call;

    if (r->is_running && !world_skips(w, r->node)) {
        end(w, r, "it is killed");
        kill_program(w, sink);
        kill_program(w, call);
    }
}

void world_recv_hang(struct world *w, struct world_recv *r, bool hangs)
{
    if (!r->is_running || r->hangs == hangs || world_skips(w, r->node)) {
        return;
    }
    world_trace(w, r->node, "recv of %s %s", r->stage, hangs ? "is paused" : "continues");
    r->hangs = hangs;
    if (r->sink != NULL) {
        r->sink->hangs = hangs;
        world_schedule(w, r->sink, w->now_us);
    }
    if (!hangs && r->at_us != UINT64_MAX) {
        r->at_us = UINT64_MAX;
        schedule(w, r, 0);
    }
}

/* --- all commands ------------------------------------------------------------------------ */

static void on_core(void *owner, uint64_t node)
{
    struct recvs *all = owner;

    agreement_check_node(&all->agreement, all->w, all->w->nodes[node]);
    world_check_log(all->w, all->w->nodes[node]);
}

static void on_node_end(void *owner, uint64_t node, enum world_fault why)
{
    const struct recvs *all = owner;

    if (why == WORLD_STOP) {
        agreement_check_departure(&all->agreement, all->w, node);
    }
    for (size_t i = 0; why == WORLD_LOSE && i < all->count; i++) {
        struct world_recv *r = all->items[i];

        if (r->node == node) {
            world_recv_kill(all->w, r);
            world_directory_crash(all->w, &r->directory);
        }
    }
}

void recvs_open(struct recvs *all, struct world *w)
{
    assert(w->options.owner == NULL && w->options.nodes <= WORLD_SMALL_NODES);
    *all = (struct recvs){.w = w};
    agreement_init(&all->agreement);
    w->options.owner = all;
    w->options.hook = on_core;
    w->options.ended = on_node_end;
}

void recvs_close(struct recvs *all)
{
    for (size_t i = 0; i < all->count; i++) {
        world_directory_free(&all->items[i]->directory);
        free(all->items[i]);
    }
    free(all->items);
    free(all->decisions);
    agreement_close(&all->agreement);
}
