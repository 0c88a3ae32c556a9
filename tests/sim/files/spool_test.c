/* Cuts the power at every step of a spool, and at every step of the recovery from that cut. Each
 * record must be committed exactly once, and no command may fail for another reason than the cut.
 *
 * The queue is the product's. The sender around it, the cluster and the producer are models. A
 * record is one byte, whose value identifies it. */
#include "base/macros.h"
#include "connectors/spool/spool_queue.h"
#include "tests/cmocka.h"
#include "tests/sim/files/disk.h"

TEST_SET(sanitized);

enum {
    RECORDS_MAX = 256,
    FILES_MAX = 64,
    NAME_BYTES = 16,
    NEVER = RECORDS_MAX, /* No command sends this many records. */
};

/* The number of records in each initial file. The fifth to the eighth file share a plan. */
static const size_t SIZES[] = {2, 1, 0, 2, 1, 2, 0, 1, 2};

struct scenario {
    size_t commit_every; /* The cluster commits whenever this many records are in flight. */
    bool is_pipe_output;
    /* After each cut, a file with an early name arrives, and an uncommitted taken file grows. */
    bool changes_between_commands;
    /* The first file grows after the second has been taken. */
    bool modifies_first_file;
    /* The disk stores changes in any order, after which a command may stop with a false alarm. */
    bool reorders;
    const char *ignored_syncs;
};

/* A value, except for its disk. */
struct world {
    const struct scenario *scenario;
    struct disk disk;
    struct prng prng;

    /* The producer. The records are numbered from 0 in the order of their creation. */
    size_t records;
    size_t late_record; /* The record that was added to a file while it was being sent, or 0. */

    /* The cluster. The source with the name "sN" has the index N. */
    uint64_t committed[FILES_MAX];
    size_t sources;
    uint8_t output[RECORDS_MAX];
    size_t output_count;

    bool was_refused; /* The latest command has stopped, and may be run again. */
    const char *violation; /* What has gone wrong, or NULL. */
    struct error failure;
};

/* --- files --- */

struct names {
    char items[FILES_MAX][DISK_PATH_BYTES];
    size_t count;
    const char *prefix;
};

static void add_name(void *context, const char *name)
{
    struct names *names = context;

    if (strncmp(name, names->prefix, strlen(names->prefix)) == 0) {
        assert_true(names->count < FILES_MAX);
        memcpy(names->items[names->count++], name, strlen(name) + 1);
    }
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(a, b);
}

static void list_sorted(struct world *w, const char *prefix, struct names *names)
{
    struct directory d = disk_directory(&w->disk, ".");

    names->count = 0;
    names->prefix = prefix;
    (void)d.ops->list(&d, ".", add_name, names);
    qsort(names->items, names->count, sizeof(names->items[0]), compare_names);
}

static size_t read_records(struct world *w, const char *name, uint8_t records[static RECORDS_MAX])
{
    struct directory d = disk_directory(&w->disk, ".");
    size_t count;

    (void)d.ops->read(&d, name, records, RECORDS_MAX, &count);
    return count;
}

/* --- the producer --- */

/* Writes the initial files without syncing them, as most producers do. After a cut, writes those
 * again that have lost records and have not been taken. */
static void write_initial_files(struct world *w, bool is_first_time)
{
    struct directory d = disk_directory(&w->disk, ".");
    uint8_t records[RECORDS_MAX];
    uint8_t next = 0;

    for (size_t i = 0; i < COUNT_OF(SIZES); i++) {
        char name[NAME_BYTES];
        struct file_status status;

        (void)snprintf(name, sizeof(name), "file%zu", i);
        for (size_t k = 0; k < SIZES[i]; k++) {
            records[k] = next++;
        }
        if (is_first_time || (d.ops->stat(&d, name, &status) == 0 && status.size < SIZES[i])) {
            assert_int_equal(d.ops->write(&d, name, bytes_of(records, SIZES[i])), 0);
        }
        if (is_first_time && w->scenario->is_pipe_output) {
            assert_int_equal(d.ops->sync(&d, name), 0); /* A pipe syncs its output itself. */
        }
    }
    if (is_first_time) {
        w->records = next;
        assert_int_equal(d.ops->sync(&d, "."), 0);
    }
}

/* Durably adds a new record to a file. The power cannot fail meanwhile. */
static void append_record(struct world *w, const char *name)
{
    struct directory d = disk_directory(&w->disk, ".");
    uint64_t steps_left = w->disk.steps_left;
    uint8_t records[RECORDS_MAX];
    size_t count = read_records(w, name, records);

    records[count++] = (uint8_t)w->records++;
    w->disk.steps_left = DISK_NO_LIMIT;
    assert_int_equal(d.ops->write(&d, name, bytes_of(records, count)), 0);
    assert_int_equal(d.ops->sync(&d, name), 0);
    w->disk.steps_left = steps_left;
}

static size_t times_committed(const struct world *w, size_t record)
{
    size_t times = 0;

    for (size_t i = 0; i < w->output_count; i++) {
        times += w->output[i] == record ? 1 : 0;
    }
    return times;
}

static void change_files(struct world *w)
{
    struct directory d = disk_directory(&w->disk, ".");
    uint8_t records[RECORDS_MAX];
    char name[NAME_BYTES];
    struct names taken;

    list_sorted(w, SPOOL_TAKEN_PREFIX, &taken);
    for (size_t i = 0; i < taken.count; i++) {
        if (read_records(w, taken.items[i], records) > 0 && times_committed(w, records[0]) == 0) {
            append_record(w, taken.items[i]);
            break;
        }
    }
    (void)snprintf(name, sizeof(name), "file-%zu", w->records);
    append_record(w, name);
    assert_int_equal(d.ops->sync(&d, "."), 0);
}

/* --- one command --- */

struct sender {
    struct world *world;
    struct directory directory;
    struct spool_queue queue;
    uint64_t *committed; /* The cluster's count for this source. */
    uint64_t skip;
    struct names listing;
    size_t cursor;
    uint8_t in_flight[RECORDS_MAX];
    size_t in_flight_count;
};

static int open_file(void *context, const char *name, struct file_status *status)
{
    struct sender *s = context;

    return s->directory.ops->stat(&s->directory, name, status);
}

static bool has_writer(void *context, const char *name)
{
    return false;
}

static struct spool_candidate candidate_at(struct sender *s, size_t index)
{
    struct spool_candidate file = {.name = s->listing.items[index]};

    (void)open_file(s, file.name, &file.status);
    return file;
}

static size_t find_upcoming(void *context, struct spool_candidate *files, size_t limit)
{
    struct sender *s = context;
    size_t count = 0;

    for (; count < limit && s->cursor + count < s->listing.count; count++) {
        files[count] = candidate_at(s, s->cursor + count);
    }
    return count;
}

static void on_kept(void *context, const struct spool_file *file, const char *name)
{
}

static void commit_in_cluster(struct sender *s, size_t count)
{
    struct world *w = s->world;

    assert_true(w->output_count + count <= RECORDS_MAX);
    memcpy(w->output + w->output_count, s->in_flight, count);
    w->output_count += count;
    *s->committed += count;
    s->in_flight_count = 0;
}

static int commit(struct sender *s, struct error *err)
{
    if (!disk_step(&s->world->disk)) {
        return ERR_IO;
    }
    commit_in_cluster(s, s->in_flight_count);
    return spool_queue_committed(&s->queue, *s->committed, err);
}

static void modify_first_file(struct world *w)
{
    struct names taken;

    list_sorted(w, SPOOL_TAKEN_PREFIX, &taken);
    if (taken.count == 2 && strstr(taken.items[0], "file0") != NULL) {
        w->late_record = w->records;
        append_record(w, taken.items[0]);
    }
}

static int send_current_file(struct sender *s, struct error *err)
{
    struct world *w = s->world;
    uint8_t records[RECORDS_MAX];
    size_t count = read_records(w, spool_queue_current(&s->queue)->name, records);
    int rc = 0;

    if (w->scenario->modifies_first_file && w->late_record == 0 && s->queue.opened == 2) {
        modify_first_file(w);
    }
    for (size_t i = 0; rc == 0 && i < count; i++) {
        if (s->skip > 0) {
            s->skip--;
            continue;
        }
        s->in_flight[s->in_flight_count++] = records[i];
        rc = s->in_flight_count == w->scenario->commit_every ? commit(s, err) : 0;
    }
    return rc != 0 || w->disk.is_off ? ERR_IO : spool_queue_end_file(&s->queue, count, err);
}

/* Returns 1 if a file has been opened, 0 at the end of the input, or an error. */
static int open_next_file(struct sender *s, struct error *err)
{
    int rc = spool_queue_resume_next(&s->queue, err);

    if (rc == 0 && s->cursor == 0) {
        list_sorted(s->world, "file", &s->listing);
    }
    if (rc != 0 || s->cursor == s->listing.count) {
        return rc;
    }
    return spool_queue_take(&s->queue, candidate_at(s, s->cursor++), err) == SPOOL_TAKE_OPENED
                   ? 1
                   : ERR_IO;
}

static int begin(struct sender *s, struct error *err)
{
    struct world *w = s->world;
    char source[SHUFFLE_STAGE_MAX + 1];
    int rc = spool_format_load_source(&s->directory, source, err);

    if (rc == ERR_NOT_FOUND) {
        assert_true(w->sources < FILES_MAX);
        (void)snprintf(source, sizeof(source), "s%zu", w->sources++);
        rc = spool_format_store_source(&s->directory, source, err);
    }
    if (rc != 0) {
        return rc;
    }
    s->committed = &w->committed[strtoul(source + 1, NULL, 10)];
    return spool_queue_recover(&s->queue, source, *s->committed, &s->skip, err);
}

/* Runs `weft send --from` until it ends, or for `steps` steps. Returns true if the power failed. */
static bool run_command(struct world *w, uint64_t steps)
{
    struct sender s = {.world = w, .directory = disk_directory(&w->disk, ".")};
    struct error err = {0};
    int rc;

    w->disk.steps_left = steps;
    spool_queue_init(&s.queue, &s.directory,
            (struct spool_hooks){open_file, has_writer, find_upcoming, on_kept, &s, NULL});
    s.queue.is_pipe_output = w->scenario->is_pipe_output;
    rc = begin(&s, &err);
    while (rc == 0 && (rc = open_next_file(&s, &err)) == 1) {
        rc = send_current_file(&s, &err);
    }
    rc = rc == 0 ? commit(&s, &err) : rc;
    w->was_refused = rc == ERR_INVALID && w->scenario->reorders;
    if (rc == 0) {
        spool_queue_forget_source(&s.queue);
    } else if (!w->disk.is_off && !w->was_refused && w->violation == NULL) {
        w->violation = "a command has failed";
        w->failure = err;
    }
    /* Records that have left this machine may still be committed. */
    if (s.in_flight_count > 0) {
        commit_in_cluster(&s, prng_below(&w->prng, 2) == 0
                                      ? s.in_flight_count
                                      : (size_t)prng_below(&w->prng, s.in_flight_count));
    }
    spool_queue_close(&s.queue);
    return w->disk.is_off;
}

/* --- the checks --- */

static bool is_kept(struct world *w, size_t record)
{
    uint8_t records[RECORDS_MAX];
    struct names kept;

    list_sorted(w, ".kept-", &kept);
    return kept.count == 1 &&
           memchr(records, (int)record, read_records(w, kept.items[0], records)) != NULL;
}

static const char *check_result(struct world *w)
{
    const struct scenario *scenario = w->scenario;
    struct names left;
    size_t harmless;

    for (size_t record = 0; record < w->records; record++) {
        size_t times = times_committed(w, record);

        if (times > 1) {
            return "a record was committed twice";
        }
        if (times == 0 && (record == 0 || record != w->late_record || !is_kept(w, record))) {
            return "a record was lost";
        }
        if (!scenario->changes_between_commands && !scenario->modifies_first_file &&
                !scenario->reorders && w->output[record] != record) {
            return "the records were committed out of order";
        }
    }
    /* A disk that reorders changes may bring back a marker or another bookkeeping file. */
    list_sorted(w, SPOOL_SOURCE_FILE ".", &left);
    harmless = (scenario->reorders ? left.count : 0) + (is_kept(w, w->late_record) ? 1 : 0);
    list_sorted(w, "", &left);
    return left.count > harmless ? "a file was left behind" : NULL;
}

static void restart(struct world *w, enum disk_loss loss)
{
    disk_restart(&w->disk, loss, &w->prng);
    write_initial_files(w, false);
    if (w->scenario->changes_between_commands) {
        change_files(w);
    }
}

/* Lets a last command run to its end, and then checks and closes the world. */
static const char *finish(struct world *w)
{
    (void)run_command(w, DISK_NO_LIMIT);
    for (size_t i = 0; w->was_refused && i < COUNT_OF(SIZES); i++) {
        (void)run_command(w, DISK_NO_LIMIT);
    }
    if (w->violation == NULL) {
        w->violation = check_result(w);
    }
    if (w->violation != NULL && w->scenario->ignored_syncs == NULL) {
        print_error("%s. %s\n", w->violation, w->failure.text);
        disk_print(&w->disk);
    }
    disk_close(&w->disk);
    return w->violation;
}

static void init_world(struct world *w, const struct scenario *scenario, uint64_t seed)
{
    *w = (struct world){.scenario = scenario};
    disk_init(&w->disk);
    prng_init(&w->prng, seed);
    write_initial_files(w, true);
    w->disk.ignored_syncs = scenario->ignored_syncs;
}

static enum disk_loss random_loss(struct world *w)
{
    const enum disk_loss losses[] = {DISK_LOSES_NOTHING, DISK_LOSES_ALL,
            w->scenario->reorders ? DISK_LOSES_ANY : DISK_LOSES_LATEST};

    return losses[prng_below(&w->prng, COUNT_OF(losses))];
}

/* Cuts the power at each step of the command that recovers `crashed`, up to that command's end. */
static const char *cut_each_step_of_recovery(struct world *crashed)
{
    const char *violation = NULL;
    bool is_cut = true;

    for (uint64_t steps = 0; is_cut && violation == NULL; steps++) {
        struct world w = *crashed;

        disk_copy(&w.disk, &crashed->disk);
        prng_init(&w.prng, prng_u64(&crashed->prng));
        is_cut = run_command(&w, steps);
        restart(&w, random_loss(&w));
        violation = finish(&w);
    }
    return violation;
}

/* Returns the first violation, or NULL. */
static const char *cut_each_step(const struct scenario *scenario)
{
    const char *violation = NULL;
    bool is_cut = true;

    for (uint64_t steps = 0; is_cut && violation == NULL; steps++) {
        struct world w;

        init_world(&w, scenario, steps);
        is_cut = run_command(&w, steps);
        restart(&w, random_loss(&w));
        violation = cut_each_step_of_recovery(&w);
        disk_close(&w.disk);
    }
    return violation;
}

static const char *cut_at_random(const struct scenario *scenario, uint64_t seed)
{
    struct world w;

    init_world(&w, scenario, seed);
    for (uint64_t cuts = 1 + prng_below(&w.prng, 6); cuts > 0; cuts--) {
        (void)run_command(&w,
                prng_below(&w.prng, 2) == 0 ? prng_below(&w.prng, 12) : prng_below(&w.prng, 60));
        restart(&w, random_loss(&w));
    }
    return finish(&w);
}

/* --- the tests --- */

TEST(records_are_committed_once_when_commits_are_frequent)
{
    assert_null(cut_each_step(&(struct scenario){.commit_every = 2}));
}

TEST(records_are_committed_once_when_many_files_are_in_flight)
{
    assert_null(cut_each_step(&(struct scenario){.commit_every = NEVER}));
}

TEST(records_are_committed_once_when_files_change_between_commands)
{
    assert_null(
            cut_each_step(&(struct scenario){.commit_every = 7, .changes_between_commands = true}));
}

TEST(record_added_to_a_taken_file_is_committed_or_kept)
{
    assert_null(cut_each_step(&(struct scenario){.commit_every = 4, .modifies_first_file = true}));
}

TEST(output_of_a_pipe_is_committed_once)
{
    assert_null(cut_each_step(&(struct scenario){.commit_every = 3, .is_pipe_output = true}));
}

TEST(records_are_committed_once_when_the_disk_reorders_changes)
{
    assert_null(cut_each_step(&(struct scenario){.commit_every = 7, .reorders = true}));
}

TEST(records_are_committed_once_after_many_cuts)
{
    for (uint64_t seed = 0; seed < 1000; seed++) {
        const struct scenario scenario = {.commit_every = 1 + seed % 13,
                .changes_between_commands = seed % 2 == 0,
                .reorders = seed % 3 == 0};

        if (cut_at_random(&scenario, seed) != NULL) {
            fail_msg("the seed is %llu", (unsigned long long)seed);
        }
    }
}

/* A command took another file than its plan names, and was killed before it replaced the plan. */
TEST(outdated_plan_is_not_mistaken_for_a_lost_rename)
{
    const struct scenario scenario = {.commit_every = 4, .reorders = true};
    const struct spool_file first = spool_format_taken("file0", 0, 1);
    const struct spool_file second = spool_format_taken("file3", SIZES[0], 2);
    struct spool_candidate planned = {.name = "file1"};
    struct world w;
    struct directory d = disk_directory(&w.disk, ".");

    init_world(&w, &scenario, 0);
    assert_int_equal(d.ops->stat(&d, planned.name, &planned.status), 0);
    assert_true(spool_format_store_plan(&d, second.serial, &planned, 1));
    assert_int_equal(d.ops->rename(&d, "file0", first.name), 0);
    assert_int_equal(d.ops->rename(&d, "file3", second.name), 0);
    disk_sync_all(&w.disk);
    for (int round = 0; round < 20; round++) {
        assert_null(cut_each_step_of_recovery(&w));
    }
    disk_close(&w.disk);
}

TEST(torn_plan_yields_only_its_complete_entries)
{
    struct world w;
    struct directory d = disk_directory(&w.disk, ".");
    struct spool_candidate files[] = {{.name = "file0"}, {.name = "file1"}};
    char name[DIRECTORY_NAME_BYTES];
    uint8_t plan[RECORDS_MAX];
    size_t size;

    init_world(&w, &(struct scenario){0}, 0);
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        assert_int_equal(d.ops->stat(&d, files[i].name, &files[i].status), 0);
    }
    assert_true(spool_format_store_plan(&d, 1, files, COUNT_OF(files)));
    size = read_records(&w, ".source.plan", plan);
    for (size_t torn = 0; torn <= size; torn++) {
        assert_int_equal(d.ops->write(&d, ".source.plan", bytes_of(plan, torn)), 0);
        assert_int_equal(spool_format_find_planned(&d, 1, name), torn > strlen((char *)plan));
        assert_int_equal(spool_format_find_planned(&d, 2, name), torn == size);
    }
    assert_string_equal(name, "file1");
    disk_close(&w.disk);
}

TEST(missing_sync_is_detected)
{
    static const char *const paths[] = {".", "file*", ".source.plan", ".source.new"};

    for (size_t i = 0; i < COUNT_OF(paths); i++) {
        const char *violation =
                cut_each_step(&(struct scenario){.commit_every = NEVER, .ignored_syncs = paths[i]});

        assert_non_null(violation);
        print_message("Without the syncs of \"%s\", %s.\n", paths[i], violation);
    }
}
