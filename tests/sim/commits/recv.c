#include "tests/sim/commits/recv.h"

#include "shuffle/wire/job_names.h"

enum {
    STEP_US = 100, /* minimum duration of a step */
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

static uint64_t now_ms(const struct world *w)
{
    return w->now_us / 1000;
}

static void schedule_at(struct world *w, struct world_recv *r, uint64_t at_ms)
{
    if (at_ms != UINT64_MAX) {
        schedule(w, r, at_ms > now_ms(w) ? at_ms * 1000 - w->now_us : STEP_US);
    }
}

static void end(struct world *w, struct world_recv *r, const char *why)
{
    world_trace(w, r->node, "recv of %s ends: %s", r->stage, why);
    (void)error_set(&r->exit_reason, 0, "%s", why);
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
    case FILE_STEP_CREATE:
        check_free(w, r, s->name);
        world_directory_change(d, "", s->name);
        break;
    case FILE_STEP_CHECK:
        check_free(w, r, s->name);
        break;
    case FILE_STEP_SYNC:
        f = file_at(w, r, s->name);
        f->synced = f->count;
        break;
    case FILE_STEP_PUBLISH:
        check_free(w, r, s->to);
        world_check_name(w, r, s->to);
        world_check_holder(w, r, &s->file);
        world_directory_change(d, s->name, s->to);
        world_check_files(w, r->stage);
        r->latest = s->file.epoch > r->latest.epoch ? s->file : r->latest;
        break;
    case FILE_STEP_MARK:
    case FILE_STEP_RESUME:
        world_directory_change(d, s->name, s->to);
        break;
    case FILE_STEP_APPEND:
        append(w, r, s->name, s->to);
        break;
    case FILE_STEP_REMOVE:
        world_directory_change(d, s->name, "");
        break;
    case FILE_STEP_LEAVE:
        break; /* commit_files_owns is the lock */
    case FILE_STEP_SYNC_DIRECTORY:
        world_directory_sync(d);
        break;
    case FILE_STEP_ECHO:
        world_put(w, r->sink, SHUFFLE_TAG_MARK, &r->mark);
        break;
    }
}

/* Performs the next step, and returns its duration in microseconds, or 0 if there is none. */
static uint64_t step(struct world *w, struct world_recv *r, struct commit_files *files)
{
    static const char *const names[] = {[FILE_STEP_CREATE] = "create",
            [FILE_STEP_CHECK] = "check",
            [FILE_STEP_SYNC] = "sync",
            [FILE_STEP_MARK] = "mark",
            [FILE_STEP_APPEND] = "append",
            [FILE_STEP_RESUME] = "resume",
            [FILE_STEP_PUBLISH] = "publish",
            [FILE_STEP_REMOVE] = "remove",
            [FILE_STEP_LEAVE] = "leave",
            [FILE_STEP_SYNC_DIRECTORY] = "sync the directory",
            [FILE_STEP_ECHO] = "return the mark"};
    struct commit_step next;
    bool is_sync;

    if (!commit_files_next(files, &next)) {
        return 0;
    }
    world_trace(w, r->node, "recv: %s %s %s", names[next.kind], next.name, next.to);
    perform(w, r, &next);
    is_sync = next.kind == FILE_STEP_SYNC || next.kind == FILE_STEP_SYNC_DIRECTORY;
    return STEP_US + (is_sync ? r->sync_us : 0);
}

/* --- the sink ------------------------------------------------------------------------ */

static bool on_step(struct world *w, struct world_program *c)
{
    struct world_recv *r = c->owner;
    uint64_t step_us;

    if (r->life.step == LIFECYCLE_CHECK_PARTITION) {
        c->next_us = w->now_us + 10 * STEP_US; /* No frame is read until the check is over. */
        return true;
    }
    step_us = step(w, r, &r->files);
    if (step_us == 0) {
        return false;
    }
    c->next_us = w->now_us + step_us + world_random(w, w->options.store_us);
    return true;
}

static void check_name_is_listed(
        struct world *w, const struct world_recv *r, const struct world_program *source)
{
    const struct shuffle_name entry = {.name = bytes_text(source->name)};
    struct shuffle_job_names names;

    if (r->listed[0] == '\0' || entry.name.size == 0 || shuffle_name_is_generated(&entry)) {
        return;
    }
    if (shuffle_job_names_parse(&names, bytes_text(r->listed), true, NULL) != 0 ||
            shuffle_job_names_find(&names, entry.name) == names.count) {
        world_fail(w, r->node, "delivers a record of %s to the job of %s", source->name, r->listed);
    }
}

static void on_record(struct world *w, struct world_program *c, const struct world_record *record)
{
    struct world_recv *r = c->owner;
    char name[COMMIT_NAME_BYTES];

    world_check_delivery(w, r, record);
    check_name_is_listed(w, r, world_program(w, record->source));
    r->has_records = true;
    commit_files_on_records(&r->files);
    (void)step(w, r, &r->files);
    commit_files_unfinished_name(&r->files.current, name);
    world_file_append(file_at(w, r, name), record);
}

static void on_mark(struct world *w, struct world_program *c, const struct shuffle_wire_mark *mark)
{
    struct world_recv *r = c->owner;
    struct error err;

    if (r->partitions != 0 && !r->is_granted) {
        world_fail(w, r->node, "sends a mark to a worker before granting its partition");
    }
    r->mark = *mark;
    c->next_us = w->now_us + r->mark_us + (r->has_records ? r->write_us : 0);
    r->has_records = false;
    if (commit_files_on_mark(&r->files, mark->cut_id, mark->epoch, &err) != 0) {
        world_fail(w, r->node, "recv: %s", err.text);
    }
}

static void on_outcome(
        struct world *w, struct world_program *c, const struct shuffle_wire_outcome *outcome)
{
    struct world_recv *r = c->owner;
    enum shuffle_outcome_code code = (enum shuffle_outcome_code)outcome->code;
    struct error err;

    world_check_decision(w, r->node, outcome->epoch, outcome->cut_id, code);
    if (settle_own_outcome(&r->life.settle, outcome->epoch, outcome->cut_id, code, &err) != 0) {
        world_fail(w, r->node, "recv: %s", err.text);
    }
    schedule_at(w, r, r->life.settle.due_ms);
}

static void on_worker(
        struct world *w, struct world_program *c, const struct shuffle_wire_worker *worker)
{
    struct world_recv *r = c->owner;

    r->number = worker->number;
    settle_set_worker(&r->life.settle, worker->number);
    if (r->partitions != 0) {
        world_check_grant(w, r, worker->epoch);
        lifecycle_granted(&r->life, worker->epoch);
    }
    schedule_at(w, r, r->life.settle.due_ms);
}

static void on_sources(struct world *w, struct world_program *c, struct bytes listed)
{
    struct world_recv *r = c->owner;

    if (r->listed[0] == '\0' || listed.size >= sizeof(r->listed)) {
        world_fail(w, r->node, "reports sources that the sink has not listed");
    }
    if (!r->has_list) {
        r->has_list = true;
        r->was_told_of_earlier_end = memchr(listed.data, '+', listed.size) != NULL;
    }
    (void)snprintf(
            r->listed, sizeof(r->listed), "%.*s", (int)listed.size, (const char *)listed.data);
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
    const char *listed = r->listed[0] != '\0' ? r->listed : NULL;

    if (listed != NULL) {
        world_note_listed(w, r);
    }
    r->sink = world_program(w, world_sink(w, &(struct world_sink_options){.node = r->node,
                                                     .stage = r->stage,
                                                     .sources = r->sources,
                                                     .listed = listed,
                                                     .commits = true,
                                                     .number = r->number,
                                                     .workers = r->workers,
                                                     .partition = r->partition,
                                                     .partitions = r->partitions,
                                                     .interval_ms = r->interval_ms}));
    r->is_granted = false;
    r->files.defers_sync = w->options.seed % 4 == 3; /* As for a reader that stores its epoch. */
    r->sink->owner = r;
    r->sink->on = (struct world_handlers){.step = on_step,
            .record = on_record,
            .mark = on_mark,
            .outcome = on_outcome,
            .worker = on_worker,
            .sources = on_sources,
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

bool world_recv_has_succeeded(const struct world_recv *r)
{
    return !r->is_running && r->life.step == LIFECYCLE_ENDED;
}

bool world_recv_holds_partition(const struct world_recv *r)
{
    return r->is_granted && r->sink != NULL && !world_has_ended(r->sink);
}

static void kill_program(struct world *w, struct world_program *c)
{
    if (c != NULL) {
        c->on.ended = NULL;
        world_exit_program(w, c, WORLD_LEFT, bytes_text("the program died"));
    }
}

/* --- requests --- */

static void request(struct world *w, struct world_recv *r, const struct commit_file *file)
{
    char json[128];

    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"outcome\",\"epoch\":\"%" PRIu64 "\",\"checkpoint\":\"%" PRIu64 "\"}",
            file->epoch, file->cut_id);
    r->call = world_program(w, world_call(w, r->node, json));
    r->call->owner = r;
    r->call->on.ended = on_end;
}

static void on_node_answer(struct world *w, struct world_recv *r, const struct world_program *call)
{
    struct outcome_node node;

    if (call->state != WORLD_DONE || !outcome_read_node(bytes_text(call->text), &node)) {
        end(w, r, call->text);
        return;
    }
    lifecycle_node_answered(&r->life, &node, prng_u64(&w->rng));
    r->earlier = r->files;
}

static void read_answer(struct world *w, struct world_recv *r)
{
    const struct world_program *call = r->call;
    struct bytes json = bytes_text(call->text);
    struct lifecycle *l = &r->life;
    struct error err;

    r->call = NULL;
    if (l->step == LIFECYCLE_ASK_NODE) {
        on_node_answer(w, r, call);
    } else if (l->settle.step != SETTLE_ASK) {
        lifecycle_outcome_answered(l, now_ms(w), outcome_read(json, l->question.epoch));
    } else if (settle_answered(&l->settle, outcome_read(json, l->settle.file.epoch), &err) != 0) {
        world_fail(w, r->node, "recv: %s", err.text);
    }
    if (r->is_running) {
        schedule(w, r, STEP_US);
    }
}

/* --- the files of earlier runs --- */

/* Queues the steps of `earlier`, which run_pass performs before it lists the directory again. */
static void finish_file(struct world *w, struct world_recv *r, enum shuffle_outcome_code code)
{
    struct settle *s = &r->life.settle;

    world_check_decision(w, r->node, s->file.epoch, s->file.cut_id, code);
    commit_files_settle(&r->earlier, &s->file, code);
    settle_performed(s, now_ms(w));
}

/* Starts a pass if one is due, or continues it. Returns false if it needs another turn. */
static bool run_pass(struct world *w, struct world_recv *r)
{
    struct settle *s = &r->life.settle;
    uint64_t step_us;

    if (s->step == SETTLE_IDLE) {
        settle_start(s, now_ms(w));
    }
    while ((step_us = step(w, r, &r->earlier)) == 0) {
        switch (s->step) {
        case SETTLE_IDLE:
            return true;
        case SETTLE_LIST:
            for (size_t i = 0; i < r->directory.now.count; i++) {
                settle_offer(s, r->directory.now.items[i].name);
            }
            settle_listed(s);
            break;
        case SETTLE_LOCK:
            settle_locked(s, SINK_LOCKED);
            break;
        case SETTLE_ASK:
            request(w, r, &s->file);
            return false;
        case SETTLE_PUBLISH:
            finish_file(w, r, SHUFFLE_OUTCOME_COMMITTED);
            break;
        case SETTLE_REMOVE:
        case SETTLE_REMOVE_READ:
            finish_file(w, r, SHUFFLE_OUTCOME_ABORTED);
            break;
        case SETTLE_LEAVE:
            settle_performed(s, now_ms(w));
            break;
        }
    }
    schedule(w, r, step_us + world_random(w, w->options.store_us));
    return false;
}

/* --- the life cycle --- */

static bool has_reached(struct world *w, struct world_recv *r, uint64_t at_ms)
{
    if (now_ms(w) < at_ms) {
        schedule_at(w, r, at_ms);
        return false;
    }
    return true;
}

static bool settle_step(struct world *w, struct world_recv *r)
{
    if (!run_pass(w, r)) {
        return false;
    }
    lifecycle_settled(&r->life, now_ms(w));
    return true;
}

static void stay_attached(struct world *w, struct world_recv *r)
{
    if (r->sink == NULL) {
        attach(w, r);
    }
    if (world_has_ended(r->sink) || r->files.steps_first < r->files.steps_count) {
        schedule(w, r, STEP_US); /* The command does one thing at a time. */
    } else if (run_pass(w, r)) {
        schedule_at(w, r, r->life.settle.due_ms);
    }
}

/* A pass that was running when the grant arrived is completed first, and then repeated. */
static bool check_partition(struct world *w, struct world_recv *r)
{
    struct lifecycle *l = &r->life;

    if (!run_pass(w, r)) {
        return false;
    }
    if (l->settle.due_ms == 0) {
        return true;
    }
    lifecycle_partition_checked(l, now_ms(w), r->latest.epoch);
    r->is_granted = l->step == LIFECYCLE_ATTACH;
    if (!r->is_granted) {
        kill_program(w, r->sink);
        r->sink = NULL;
    }
    return true;
}

/* Returns true if the next step can follow in the same turn. */
static bool perform_step(struct world *w, struct world_recv *r)
{
    struct lifecycle *l = &r->life;

    switch (l->step) {
    case LIFECYCLE_ASK_NODE:
        request(w, r, &(struct commit_file){.epoch = 0});
        break;
    case LIFECYCLE_READ_DIRECTORY:
        lifecycle_directory_read(l, now_ms(w), &r->latest, r->latest.epoch);
        return true;
    case LIFECYCLE_PROBE:
    case LIFECYCLE_CHECK_CUT:
        request(w, r, &l->question);
        break;
    case LIFECYCLE_BEGIN_RUN:
        lifecycle_run_begun(l, now_ms(w), LIFECYCLE_RUN_OPEN);
        return true;
    case LIFECYCLE_SETTLE:
        return settle_step(w, r);
    case LIFECYCLE_ATTACH:
        stay_attached(w, r);
        break;
    case LIFECYCLE_CHECK_PARTITION:
        return check_partition(w, r);
    case LIFECYCLE_WAIT:
        if (has_reached(w, r, l->wake_ms)) {
            lifecycle_woken(l);
            return true;
        }
        break;
    case LIFECYCLE_SETTLE_LAST:
        return has_reached(w, r, l->wake_ms) && settle_step(w, r);
    case LIFECYCLE_ENDED:
        if (r->listed[0] != '\0') {
            world_check_listed_job(w, r);
        }
        if (r->sources > 0) {
            world_directory_sync(&r->directory); /* The command does so in run_file_end. */
        }
        end(w, r, "the input has ended");
        break;
    case LIFECYCLE_UNSETTLED:
        end(w, r, "a file is still unfinished");
        break;
    case LIFECYCLE_TIMED_OUT:
    case LIFECYCLE_FAILED:
        world_check_refusal(w, r, l->message.text);
        end(w, r, l->message.text);
        break;
    }
    return false;
}

static void on_sink_over(struct world *w, struct world_recv *r)
{
    const struct world_program *sink = r->sink;
    enum lifecycle_loss loss = lifecycle_loss_of(sink->is_excluded, sink->reason.code);

    r->sink = NULL;
    if (sink->state == WORLD_DONE) {
        world_check_job(w, r);
        lifecycle_input_ended(&r->life, now_ms(w), false);
        return;
    }
    lifecycle_lost(&r->life, now_ms(w), loss, sink->text);
    if (r->life.step == LIFECYCLE_FAILED && loss == LIFECYCLE_DROPPED) {
        end(w, r, sink->text);
    }
}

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
    if (!w->nodes[r->node]->is_up) {
        if (r->life.step == LIFECYCLE_CHECK_PARTITION) {
            kill_program(w, r->sink); /* It reads no frames, so it would never notice. */
        }
        if (r->sink == NULL || is_over(r->sink)) {
            end(w, r, r->sink == NULL ? "there is no node" : r->sink->text);
        }
        return;
    }
    if (r->call != NULL) {
        if (is_over(r->call)) {
            read_answer(w, r);
        }
        return;
    }
    if (is_over(r->sink) && r->life.step != LIFECYCLE_CHECK_PARTITION) {
        /* The command notices the end of its sink only between two passes. */
        if (r->life.settle.step != SETTLE_IDLE && !run_pass(w, r)) {
            return;
        }
        on_sink_over(w, r);
    }
    while (r->is_running && perform_step(w, r)) {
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
        r = world_recv_add(w, stage, 0, 0);
        r->place = place;
    }
    world_recv_start(w, r, node);
    return r;
}

void recvs_vary_pace(struct recvs *all, const char *stage)
{
    static const uint32_t intervals_ms[] = {1, 7, 150, 1200};
    uint64_t seed = all->w->options.seed;

    if (seed % 3 == 0) {
        all->paced_stage = bytes_text(stage);
        all->interval_ms = intervals_ms[seed % 4];
    }
}

struct world_recv *world_recv_add(
        struct world *w, const char *stage, uint32_t partition, uint32_t partitions)
{
    struct recvs *all = recvs_of(w);
    struct world_recv *r = xcalloc(1, sizeof(*r));

    (void)snprintf(r->stage, sizeof(r->stage), "%s", stage);
    r->partition = partition;
    r->partitions = partitions;
    r->interval_ms = bytes_equal_text(all->paced_stage, stage) ? all->interval_ms : 0;
    all->items = array_grow(all->items, all->count, sizeof(struct world_recv *));
    all->items[all->count++] = r;
    return r;
}

void world_recv_list(struct world_recv *r, const char *names)
{
    struct shuffle_job_names parsed = {.count = 0};

    assert(!r->is_running);
    if (names != NULL) {
        int rc = shuffle_job_names_parse(&parsed, bytes_text(names), false, NULL);

        assert(rc == 0 && parsed.count <= WORLD_LISTED_MAX);
    }
    r->sources = (uint32_t)parsed.count;
    (void)snprintf(r->listed, sizeof(r->listed), "%s", names != NULL ? names : "");
}

struct world_recv *world_recv_copy(struct world *w, const struct world_recv *original)
{
    struct world_recv *r =
            world_recv_add(w, original->stage, original->partition, original->partitions);

    world_directory_copy(&r->directory, &original->directory);
    r->latest = original->latest;
    return r;
}

void world_recv_start(struct world *w, struct world_recv *r, uint64_t node)
{
    struct lifecycle_options options = lifecycle_recv_options();

    assert(!r->is_running);
    options.partition = (struct commit_partition){r->partition, r->partitions};
    if (r->partitions != 0) {
        world_trace(w, node, "recv of %s starts for partition %u/%u, with epoch %" PRIu64, r->stage,
                r->partition, r->partitions, r->latest.epoch);
    }
    r->node = node;
    r->is_running = true;
    r->hangs = false;
    r->number = 0;
    r->at_us = UINT64_MAX;
    lifecycle_init(&r->life, options, "DIR", bytes_text(r->stage), &r->files);
    (void)perform_step(w, r);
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
    presence_check_node(&all->presence, all->w, all->w->nodes[node]);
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
    assert(w->options.owner == NULL && w->options.nodes <= AGREEMENT_NODES_MAX);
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
