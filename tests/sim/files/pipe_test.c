/* The cores of a pipe and of its spool on a simulated disk.
 *
 * Each character of a batch is one record. The program drops '-', fails on '!', and copies the other
 * records. The code around the cores follows pipe_posix.c, with its two threads taking turns. After
 * any fault, each record must be committed or set aside exactly once. */
#include "tests/cmocka.h"

#include <inttypes.h>
#include <pthread.h>
#include <semaphore.h>

#include "base/hash.h"
#include "clients/c/exactly_once/files/commit_files.h"
#include "connectors/pipe/pipe_files.h"
#include "connectors/pipe/unsent.h"
#include "connectors/spool/spool_queue.h"
#include "tests/sim/files/disk.h"

TEST_SET(extended);

enum {
    TEXT_BYTES = 32, /* This is enough for all records, even if they are repeated. */
    PIPES_MAX = 32,
    BATCHES = 5,
};

static const char STAGE[] = "s";
static const char *const BATCH[BATCHES] = {"ab", "c", "-", "!d", "ef"};
static const char RECORDS[] = "abcdef";

struct world {
    struct disk disk;
    unsigned pipes; /* The number of pipes that have started. Each is known by its number. */
    unsigned sender; /* The pipe that the cluster accepts records from. */
    uint64_t
            counts[PIPES_MAX]; /* The committed records under the name that each pipe may choose. */
    char committed[TEXT_BYTES];
    uint64_t passed_epoch; /* The input epoch of the latest committed record. */
    /* The disk has stored changes of one directory out of order, as one without a journal can. The
     * spool may then stop to report a file as removed, and may send its files in another order. */
    bool has_reordered;
    bool was_refused; /* A pipe has taken the directory for an outdated copy. */
};

struct pipe {
    struct world *world;
    unsigned number;
    struct fence fence;
    struct pipe_files files;
    struct unsent unsent;
    struct directory out;
    struct spool_queue queue;
    char source[SHUFFLE_STAGE_MAX + 1];
    bool has_recovered;
    uint64_t to_skip;
    /* The records that were sent with their epochs, and how many of them are committed. */
    char sent[TEXT_BYTES];
    uint64_t epochs[TEXT_BYTES];
    size_t sent_count;
    size_t committed_count;
};

/* --- the input --- */

static const char *batch_name(uint64_t epoch, char name[static PIPE_NAME_BYTES])
{
    (void)snprintf(name, PIPE_NAME_BYTES, PIPE_IN "/%s-%012" PRIu64 "-1", STAGE, epoch);
    return name;
}

static void world_init(struct world *w, const char *ignored_syncs)
{
    char name[PIPE_NAME_BYTES];
    struct directory d;

    *w = (struct world){.pipes = 0};
    disk_init(&w->disk);
    d = disk_directory(&w->disk, ".");
    assert_int_equal(d.ops->make_directory(&d, PIPE_IN), 0);
    assert_int_equal(d.ops->make_directory(&d, PIPE_OUT), 0);
    assert_int_equal(d.ops->create(&d, PIPE_IN "/.s-000000000000-1.1" COMMIT_MARKER_SUFFIX), 0);
    for (uint64_t i = 0; i < BATCHES; i++) {
        assert_int_equal(d.ops->write(&d, batch_name(i + 1, name), bytes_text(BATCH[i])), 0);
    }
    disk_sync_all(&w->disk);
    w->disk.ignored_syncs = ignored_syncs;
}

static void world_copy(struct world *to, const struct world *from)
{
    *to = *from;
    disk_copy(&to->disk, &from->disk);
}

/* Appends the contents of a file to `text`. */
static int append_file(struct directory *d, const char *name, char text[static TEXT_BYTES])
{
    size_t used = strlen(text);
    size_t size = 0;
    int rc = d->ops->read(d, name, text + used, TEXT_BYTES - 1 - used, &size);

    text[rc == 0 ? used + size : used] = '\0';
    return rc;
}

/* Like batch_files_remove, this syncs the directory only if it has found a batch. */
static int remove_batches(void *context, uint64_t epoch, struct error *err)
{
    struct pipe *p = context;
    struct directory d = disk_directory(&p->world->disk, ".");
    char name[PIPE_NAME_BYTES];
    struct file_status status;
    bool has_found = false;

    for (uint64_t i = 1; i <= epoch; i++) {
        if (d.ops->stat(&d, batch_name(i, name), &status) == 0) {
            has_found = true;
            (void)d.ops->remove(&d, name);
        }
    }
    return has_found ? d.ops->sync(&d, PIPE_IN) : 0;
}

/* --- the program --- */

static int write_output(struct pipe *p, const char *text)
{
    struct directory d = disk_directory(&p->world->disk, ".");
    int rc;

    (void)d.ops->remove(&d, p->fence.output);
    rc = fence_check(&p->fence, NULL);
    rc = rc == 0 ? d.ops->write(&d, p->fence.output, bytes_text(text)) : rc;
    return rc == 0 ? d.ops->sync(&d, p->fence.output) : rc;
}

static int set_aside(struct pipe *p, const char *input, uint64_t epoch)
{
    int rc = fence_check(&p->fence, NULL);

    rc = rc == 0 ? pipe_files_prepare_failed(&p->files, NULL) : rc;
    rc = rc == 0 ? pipe_files_update_note(&p->files, ".failed-header", true, NULL) : rc;
    rc = rc == 0 ? write_output(p, input) : rc;
    return rc == 0 ? pipe_files_set_aside(&p->files, epoch, strlen(input), NULL) : rc;
}

/* Returns 1 after a run, or 0 if there is no batch. Successive pipes take one or two batches at a
 * time, so a run that is repeated has another input. */
static int run_program(struct pipe *p)
{
    size_t wanted = 2 - p->number % 2;
    char name[PIPE_NAME_BYTES];
    char input[TEXT_BYTES] = "";
    char output[TEXT_BYTES] = "";
    uint64_t epoch = 0;
    int rc;

    for (uint64_t i = 1; i <= BATCHES && wanted > 0; i++) {
        if (append_file(&p->files.directory, batch_name(i, name), input) == 0) {
            epoch = i;
            wanted--;
        }
    }
    if (epoch == 0) {
        return 0;
    }
    if (strchr(input, '!') != NULL) {
        return set_aside(p, input, epoch) == 0 ? 1 : ERR_IO;
    }
    for (const char *at = input; *at != '\0'; at++) {
        output[strlen(output)] = *at == '-' ? '\0' : *at;
    }
    rc = write_output(p, output);
    return rc == 0 && pipe_files_commit_output(&p->files, epoch, NULL) == 0 ? 1 : ERR_IO;
}

/* --- the sender --- */

static uint64_t *count_of(const struct pipe *p)
{
    return &p->world->counts[strtoul(p->source, NULL, 10)];
}

static int open_taken(void *context, const char *name, struct file_status *status)
{
    struct pipe *p = context;

    return p->out.ops->stat(&p->out, name, status);
}

/* The cluster gives the source's name to the pipe that asks last. */
static int begin_sending(struct pipe *p)
{
    struct world *w = p->world;
    int rc = disk_step(&w->disk) ? fence_check(&p->fence, NULL) : ERR_IO;

    if (rc != 0) {
        return rc;
    }
    w->sender = p->number;
    if (unsent_first(&p->unsent, *count_of(p) > 0) <= w->passed_epoch) {
        w->was_refused = true;
        return ERR_DENIED;
    }
    rc = unsent_mark_checked(&p->unsent, NULL);
    return rc == 0 ? spool_queue_recover(&p->queue, p->source, *count_of(p), &p->to_skip, NULL)
                   : rc;
}

static void keep_first_visible(void *context, const char *name)
{
    char *first = context;

    if (name[0] != '.' && (first[0] == '\0' || strcmp(name, first) < 0)) {
        (void)snprintf(first, DIRECTORY_NAME_BYTES, "%s", name);
    }
}

/* Returns 1 if it has opened a file, and 0 if there is none. */
static int open_next(struct pipe *p)
{
    char name[DIRECTORY_NAME_BYTES] = "";
    int rc = spool_queue_resume_next(&p->queue, NULL);

    rc = rc == 0 ? p->out.ops->list(&p->out, ".", keep_first_visible, name) : rc;
    if (rc == 0 && name[0] != '\0') {
        enum spool_take_result result =
                spool_queue_take(&p->queue, (struct spool_candidate){.name = name}, NULL);

        rc = result == SPOOL_TAKE_OPENED ? 1 : result == SPOOL_TAKE_GONE ? 0 : ERR_IO;
    }
    return fence_check(&p->fence, NULL) == 0 ? rc : ERR_DENIED;
}

static int send_file(struct pipe *p)
{
    const char *name = spool_queue_current(&p->queue)->name;
    char records[TEXT_BYTES] = "";
    int rc = append_file(&p->out, name, records);

    for (const char *at = records; *at != '\0'; at++) {
        if (p->to_skip > 0) {
            p->to_skip--;
        } else {
            p->epochs[p->sent_count] = unsent_taken_epoch(name);
            p->sent[p->sent_count++] = *at;
        }
    }
    return rc == 0 ? spool_queue_end_file(&p->queue, strlen(records), NULL) : rc;
}

static int commit_record(struct pipe *p)
{
    struct world *w = p->world;

    if (!disk_step(&w->disk) || w->sender != p->number) {
        return ERR_IO;
    }
    w->passed_epoch = p->epochs[p->committed_count];
    w->committed[strlen(w->committed)] = p->sent[p->committed_count++];
    return spool_queue_committed(&p->queue, ++*count_of(p), NULL);
}

/* Sends all output. The last `lag` records stay uncommitted, so that several files are taken. */
static int send_output(struct pipe *p, size_t lag)
{
    int rc = 0;

    while (rc == 0 && (rc = open_next(p)) == 1) {
        rc = send_file(p);
    }
    while (rc == 0 && p->committed_count + lag < p->sent_count) {
        rc = commit_record(p);
    }
    return rc;
}

/* --- a pipe --- */

static void on_set_aside(void *context, const char *name, uint64_t records)
{
}

static void pipe_init(struct pipe *p, struct world *w)
{
    struct directory root = disk_directory(&w->disk, ".");

    *p = (struct pipe){.world = w,
            .number = ++w->pipes,
            .fence = {.directory = root},
            .files = {.directory = root,
                    .fence = &p->fence,
                    .stage = STAGE,
                    .remove_batches = remove_batches,
                    .on_set_aside = on_set_aside,
                    .context = p},
            .unsent = {.directory = root, .stage = STAGE},
            .out = disk_directory(&w->disk, PIPE_OUT)};
    assert_true(p->number < PIPES_MAX);
    spool_queue_init(&p->queue, &p->out, (struct spool_hooks){.open = open_taken, .context = p});
    p->queue.is_pipe_output = true;
}

static int load_source(struct pipe *p)
{
    int rc = spool_format_load_source(&p->out, p->source, NULL);

    if (rc != ERR_NOT_FOUND) {
        return rc;
    }
    (void)snprintf(p->source, sizeof(p->source), "%u", p->number);
    return spool_format_store_source(&p->out, p->source, NULL);
}

static int start(struct pipe *p, struct pipe_job *job)
{
    int rc = fence_raise(&p->fence, p->number, NULL);

    fence_guard(&p->fence, &p->files.directory);
    fence_guard(&p->fence, &p->unsent.directory);
    fence_guard(&p->fence, &p->out);
    rc = rc == 0 ? load_source(p) : rc;
    rc = rc == 0 ? pipe_files_find_job(&p->files, job, NULL) : rc;
    rc = rc == 0 ? pipe_files_recover(&p->files, NULL) : rc;
    p->has_recovered = rc == 0;
    rc = rc == 0 ? unsent_survey(&p->unsent, NULL) : rc;
    return rc == 0 ? unsent_mark_unchecked(&p->unsent, NULL) : rc;
}

/* Runs a pipe to the end of its job, and releases it. Returns false if it has stopped early. */
static bool pipe_run(struct pipe *p)
{
    struct pipe_job job = {.has_ended = false};
    int rc = start(p, &job);

    /* The program may run before the source has its name. */
    rc = rc == 0 && !job.has_ended ? run_program(p) : rc;
    rc = rc >= 0 ? begin_sending(p) : rc;
    rc = rc == 0 ? send_output(p, 1) : rc;
    while (rc == 0 && !job.has_ended && (rc = run_program(p)) == 1) {
        rc = send_output(p, 2);
    }
    rc = rc == 0 ? pipe_files_end_input(&p->files, NULL) : rc;
    rc = rc == 0 ? send_output(p, 0) : rc;
    rc = rc == 0 ? pipe_files_finish_job(&p->files, NULL) : rc;
    if (rc == 0) {
        spool_queue_forget_source(&p->queue);
    }
    spool_queue_close(&p->queue);
    return rc == 0 && !p->world->disk.is_off;
}

static bool run_new_pipe(struct world *w, uint64_t steps)
{
    bool is_finished = false;
    struct pipe p;

    w->disk.steps_left = steps;
    for (int left = w->has_reordered ? 3 : 1; left > 0 && !is_finished && !w->disk.is_off; left--) {
        pipe_init(&p, w);
        is_finished = pipe_run(&p);
    }
    return is_finished;
}

static void restart(struct world *w, enum disk_loss loss, struct prng *prng)
{
    disk_restart(&w->disk, loss, prng);
    w->has_reordered = w->has_reordered || loss == DISK_LOSES_ANY;
}

/* --- the result --- */

struct collection {
    struct directory directory;
    char records[TEXT_BYTES];
};

static void collect_file(void *context, const char *name)
{
    struct collection *c = context;

    (void)append_file(&c->directory, name, c->records);
}

static size_t occurrences(const char *text, char record)
{
    size_t count = 0;

    for (; *text != '\0'; text++) {
        count += *text == record;
    }
    return count;
}

/* Checks the result of a finished job. The power fails first, because the result must be durable. */
static bool has_each_record_once(struct world *w)
{
    struct collection failed = {.directory = disk_directory(&w->disk, PIPE_FAILED)};
    char expected[TEXT_BYTES] = "";
    bool is_once = true;
    struct directory root = disk_directory(&w->disk, ".");
    struct file_status ended;
    struct prng unused;

    disk_restart(&w->disk, DISK_LOSES_ALL, &unused);
    if (root.ops->stat(&root, PIPE_ENDED, &ended) == 0) {
        return false;
    }
    (void)failed.directory.ops->list(&failed.directory, ".", collect_file, &failed);
    for (const char *at = RECORDS; *at != '\0'; at++) {
        expected[strlen(expected)] = occurrences(failed.records, *at) == 0 ? *at : '\0';
        is_once = is_once && occurrences(failed.records, *at) + occurrences(w->committed, *at) == 1;
    }
    return is_once && occurrences(failed.records, '!') == 1 && !w->was_refused &&
           (w->has_reordered || strcmp(w->committed, expected) == 0);
}

static bool finishes_correctly(struct world *w)
{
    return run_new_pipe(w, DISK_NO_LIMIT) && has_each_record_once(w);
}

/* --- power failures --- */

/* Returns false after a wrong result, and describes the cuts that have led to it in `story`. */
static bool survives_cuts(const struct world *initial, const enum disk_loss *losses, size_t cuts,
        struct prng *prng, struct error *story)
{
    bool is_finished = false;
    bool is_correct = true;

    for (uint64_t steps = 0; is_correct && !is_finished; steps++) {
        struct world w;

        world_copy(&w, initial);
        is_finished = run_new_pipe(&w, steps);
        if (is_finished || !w.disk.is_off) {
            is_correct = is_finished && has_each_record_once(&w);
        } else {
            restart(&w, losses[0], prng);
            is_correct = cuts > 1 ? survives_cuts(&w, losses + 1, cuts - 1, prng, story)
                                  : finishes_correctly(&w);
        }
        if (!is_correct) {
            (void)error_prefix(story, 0, "a cut after %" PRIu64 " steps; ", steps);
        }
        disk_close(&w.disk);
    }
    return is_correct;
}

/* Cuts the power at every step of a pipe, and for each further loss at every step of the next pipe.
 * Returns a description of the first wrong result, or "". */
static struct error cut_everywhere(
        const char *ignored_syncs, const enum disk_loss *losses, size_t cuts)
{
    struct error story = {.text = ""};
    struct world w;
    struct prng prng;

    prng_init(&prng, 1);
    world_init(&w, ignored_syncs);
    (void)survives_cuts(&w, losses, cuts, &prng, &story);
    disk_close(&w.disk);
    return story;
}

TEST(power_failure_at_any_step_loses_and_repeats_nothing)
{
    for (int i = DISK_LOSES_ALL; i < DISK_LOSSES; i++) {
        const enum disk_loss loss = (enum disk_loss)i;
        struct error story = cut_everywhere(NULL, &loss, 1);

        assert_string_equal(story.text, "");
    }
}

TEST(power_failure_at_any_step_of_a_recovery_loses_and_repeats_nothing)
{
    for (int i = DISK_LOSES_LATEST; i < DISK_LOSSES; i++) {
        const enum disk_loss losses[] = {(enum disk_loss)i, (enum disk_loss)i};
        struct error story = cut_everywhere(NULL, losses, 2);

        assert_string_equal(story.text, "");
    }
}

/* The second pipe sees changes of the first that are not durable yet. */
TEST(power_failure_after_a_kill_loses_and_repeats_nothing)
{
    const enum disk_loss losses[] = {DISK_LOSES_NOTHING, DISK_LOSES_ALL};
    struct error story = cut_everywhere(NULL, losses, 2);

    assert_string_equal(story.text, "");
}

TEST(random_series_of_faults_loses_and_repeats_nothing)
{
    for (uint64_t seed = 1; seed <= 1000; seed++) {
        struct world w;
        struct prng prng;

        prng_init(&prng, seed);
        world_init(&w, NULL);
        while (w.pipes < PIPES_MAX / 2 && !run_new_pipe(&w, prng_below(&prng, 32))) {
            assert_true(w.disk.is_off);
            restart(&w, (enum disk_loss)prng_below(&prng, DISK_LOSSES), &prng);
        }
        if (!finishes_correctly(&w)) {
            fail_msg("seed %" PRIu64 " has committed \"%s\"", seed, w.committed);
        }
        disk_close(&w.disk);
    }
}

TEST(simulation_notices_a_missing_sync)
{
    const char *const paths[] = {".", PIPE_IN, PIPE_OUT, PIPE_FAILED, "output-*"};
    const enum disk_loss loss = DISK_LOSES_ALL;

    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (cut_everywhere(paths[i], &loss, 1).text[0] == '\0') {
            fail_msg("the result is correct without syncs of %s", paths[i]);
        }
    }
}

/* --- takeovers ---
 *
 * The old pipe runs in a thread, so that it can be frozen in the middle of a function. Only one of
 * the two pipes runs at any time. */

struct takeover {
    struct world world;
    struct pipe old;
    struct pipe successor;
    pthread_t thread;
    sem_t is_frozen; /* This is also posted if the old pipe has finished instead. */
    sem_t may_wake;
    uint64_t old_steps; /* The steps of the old pipe before it freezes. */
    uint64_t successor_steps; /* The steps of the successor before the old pipe wakes up. */
    bool has_frozen;
    bool has_woken;
    bool was_owner; /* The old pipe had the directory when it froze. */
    bool must_change_nothing;
    bool has_changed;
};

static void *run_old_pipe(void *context)
{
    struct takeover *t = context;

    (void)pipe_run(&t->old);
    (void)sem_post(&t->is_frozen);
    return NULL;
}

static void freeze_when_due(void *context)
{
    struct takeover *t = context;

    if (t->old_steps-- == 0) {
        t->has_frozen = true;
        t->was_owner = fence_check(&t->old.fence, NULL) == 0;
        (void)sem_post(&t->is_frozen);
        (void)sem_wait(&t->may_wake);
    }
}

/* A frozen pipe may still create files with its own token, which nobody reads, and the empty
 * DIR/failed. It may also complete a step on a marker that has no token (fence.h). */
static bool is_protected(const struct takeover *t, const char *path)
{
    return strstr(path, t->old.fence.token) == NULL && strcmp(path, PIPE_FAILED) != 0 &&
           strcmp(path, PIPE_ENDED) != 0 && strstr(path, COMMIT_MARKER_SUFFIX) == NULL &&
           strstr(path, SPOOL_SOURCE_FILE) == NULL;
}

/* Returns a checksum of the protected names and the files that they lead to. */
static uint64_t checksum_of(const struct takeover *t)
{
    const struct disk_entries *entries = &t->world.disk.current;
    uint64_t sum = 0;

    for (size_t i = 0; i < entries->count; i++) {
        const struct disk_entry *entry = &entries->items[i];

        if (is_protected(t, entry->path)) {
            sum += hash_xxh3(bytes_text(entry->path)) * (2 * entry->file + 1);
        }
    }
    return sum;
}

static void wake(struct takeover *t)
{
    uint64_t before = checksum_of(t);

    t->world.disk.before_step = NULL;
    t->has_woken = true;
    t->must_change_nothing = t->was_owner && t->successor.has_recovered;
    (void)sem_post(&t->may_wake);
    (void)pthread_join(t->thread, NULL);
    t->has_changed = checksum_of(t) != before;
}

static void wake_when_due(void *context)
{
    struct takeover *t = context;

    if (t->successor_steps-- == 0) {
        wake(t);
    }
}

enum takeover_result {
    TAKEOVER_WOKE_BETWEEN_STEPS,
    TAKEOVER_WOKE_AT_THE_END,
    TAKEOVER_NEVER_FROZE,
};

static enum takeover_result take_over(const struct world *initial, uint64_t freeze, uint64_t thaw)
{
    struct takeover t = {.old_steps = freeze, .successor_steps = thaw};
    enum takeover_result result = TAKEOVER_NEVER_FROZE;
    bool has_succeeded = true;

    world_copy(&t.world, initial);
    t.world.disk.before_step = freeze_when_due;
    t.world.disk.context = &t;
    (void)sem_init(&t.is_frozen, 0, 0);
    (void)sem_init(&t.may_wake, 0, 0);
    pipe_init(&t.old, &t.world);
    assert_int_equal(pthread_create(&t.thread, NULL, run_old_pipe, &t), 0);
    (void)sem_wait(&t.is_frozen);
    if (t.has_frozen) {
        t.world.disk.before_step = wake_when_due;
        pipe_init(&t.successor, &t.world);
        has_succeeded = pipe_run(&t.successor);
        result = t.has_woken ? TAKEOVER_WOKE_BETWEEN_STEPS : TAKEOVER_WOKE_AT_THE_END;
    }
    if (!t.has_woken) {
        wake(&t);
    }
    /* If the old pipe wakes up in the middle of the takeover, both pipes may stop. */
    if ((t.must_change_nothing && (t.has_changed || !has_succeeded)) ||
            !finishes_correctly(&t.world)) {
        disk_print(&t.world.disk);
        fail_msg("a pipe froze after %" PRIu64 " steps and woke up after %" PRIu64
                 " steps of its successor; it has changed %s, and \"%s\" is committed",
                freeze, thaw, t.has_changed ? "files" : "nothing", t.world.committed);
    }
    disk_close(&t.world.disk);
    return result;
}

/* Freezes a pipe before each of its steps, and wakes it at each step of a successor. */
static void take_over_everywhere(const struct world *initial)
{
    enum takeover_result result = TAKEOVER_WOKE_AT_THE_END;

    for (uint64_t freeze = 0; result != TAKEOVER_NEVER_FROZE; freeze++) {
        uint64_t thaw = 0;

        while ((result = take_over(initial, freeze, thaw)) == TAKEOVER_WOKE_BETWEEN_STEPS) {
            thaw++;
        }
    }
}

TEST(pipe_that_wakes_up_after_a_takeover_changes_nothing)
{
    struct world w;

    world_init(&w, NULL);
    take_over_everywhere(&w);
    disk_close(&w.disk);
}

/* The first pipe is killed with several taken files and a committed run that is not published. */
TEST(pipe_that_froze_during_its_recovery_changes_nothing)
{
    struct world w;
    struct prng unused;
    struct file_status status;
    struct directory d = disk_directory(&w.disk, ".");

    world_init(&w, NULL);
    for (uint64_t steps = 0; d.ops->stat(&d, "done-00000000000000000005", &status) != 0; steps++) {
        disk_close(&w.disk);
        world_init(&w, NULL);
        assert_false(run_new_pipe(&w, steps));
        disk_restart(&w.disk, DISK_LOSES_NOTHING, &unused);
    }
    take_over_everywhere(&w);
    disk_close(&w.disk);
}
