/* The cores of a pipe and of its spool on a simulated disk.
 *
 * Each character of a batch is one record. The program drops '-', fails on '!', and copies the other
 * records. The code around the cores follows pipe_posix.c, with its two threads taking turns. After
 * any fault, each record must be committed or set aside exactly once. */
#include "tests/cmocka.h"

#include <inttypes.h>

#include "clients/c/files/commit_files.h"
#include "clients/records/pipe/pipe_files.h"
#include "clients/records/pipe/unsent.h"
#include "clients/records/spool/spool_queue.h"
#include "tests/sim/files/disk.h"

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

/* On shared storage, a pipe cannot tell that its lock has expired. */
static bool is_lock_lost(const struct directory *directory)
{
    return false;
}

static void on_set_aside(void *context, const char *name, uint64_t records)
{
}

static void pipe_init(struct pipe *p, struct world *w)
{
    struct directory root = disk_directory(&w->disk, ".");

    *p = (struct pipe){.world = w,
            .number = ++w->pipes,
            .fence = {.directory = root, .is_lock_lost = is_lock_lost},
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

    rc = rc == 0 ? load_source(p) : rc;
    rc = rc == 0 ? pipe_files_find_job(&p->files, job, NULL) : rc;
    rc = rc == 0 ? pipe_files_recover(&p->files, NULL) : rc;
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
    struct prng unused;

    disk_restart(&w->disk, DISK_LOSES_ALL, &unused);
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
