/* A follower on a simulated directory. A writer appends lines in pieces, and a rotator imitates a
 * real program, one step at a time. Both also act between any two of the follower's system calls. The
 * cluster commits a random part of what was sent, and the follower crashes at random. In the end,
 * the committed records must be exactly the lines that were written, unless a file has expired
 * and the follower has reported a loss. */
#include "connectors/follow/follow.h"

#include "base/hash.h"
#include "base/macros.h"
#include "base/prng.h"
#include "base/xmalloc.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

TEST_SET(sanitized);

enum {
    FILES_MAX = 64,
    ROTATIONS_MAX = 12,
    FILE_BYTES = 64 << 10,
    LINES_MAX = 400,
    LINE_MAX_BYTES = 300,
    NAME_BYTES = 48,
    STEPS_MAX = 32,
    POSITIONS_MAX = 4096,
};

/* An inode. It is reused as soon as it has neither a name nor a reader. */
struct file {
    char name[NAME_BYTES]; /* Empty if the file is deleted. */
    unsigned opens;
    bool is_compressed;
    bool is_partial; /* It is still being copied or compressed. */
    uint64_t modified_ns;
    size_t size;
    uint8_t data[FILE_BYTES];
    struct world *world;
};

enum rotator {
    LOGROTATE,
    COPYTRUNCATE,
    LOGBACK,
    LOG4J2,
    PYTHON_BY_SIZE,
    PYTHON_BY_DAY,
    LUMBERJACK,
    KUBELET,
    DOCKER,
    DATED,
    RSYNC,
    SVLOGD,
    ROTATORS,
};

/* One step of a rotation. It does nothing if the file `from` does not exist. */
struct step {
    enum action {
        RENAME, /* An empty name deletes the file. */
        CREATE,
        COPY_HALF,
        COPY_REST,
        KEEP_TIME,
        TRUNCATE,
        CLOSE, /* The writer finishes its line, and pauses. */
        REOPEN,
    } action;
    char from[NAME_BYTES];
    char to[NAME_BYTES];
};

struct stored_position {
    uint64_t records;
    uint8_t data[FOLLOW_POSITION_BYTES];
};

struct world {
    struct prng chance;
    uint64_t now_ms;
    uint64_t clock_ns; /* The time of the latest modification. */
    bool is_csv;
    bool is_json;
    bool cuts_lines; /* The writer changes its file in the middle of a line. */
    enum rotator rotator;
    unsigned kept; /* The number of rotated files that do not expire. */
    struct file files[FILES_MAX];

    struct file *written; /* The writer's open file, or NULL. */
    char rest[2 * LINE_MAX_BYTES]; /* The part of the current line that is not written yet. */
    uint64_t hashes[LINES_MAX]; /* The hash of each good line. */
    uint64_t lines; /* The good lines that the writer has begun. */
    struct step steps[STEPS_MAX];
    size_t steps_count;
    size_t steps_done;
    unsigned rotations;

    struct follow_files interface;
    struct rows_options options;
    struct rows rows;
    struct follow follow;
    uint64_t sent; /* Like `committed`, this counts the records of all runs. */
    uint64_t committed;
    struct stored_position positions[POSITIONS_MAX];
    size_t positions_count;
    unsigned crashes;
    unsigned listings;
    uint64_t numbers[LINES_MAX + 1]; /* The line that should follow each count of records. */
    bool has_loss; /* A loss has been reported. */
    struct error reported;
};

static bool happens(struct world *w, uint64_t one_in)
{
    return prng_below(&w->chance, one_in) == 0;
}

/* --- the directory --- */

static struct file *find(struct world *w, const char *name)
{
    for (size_t i = 0; i < FILES_MAX; i++) {
        if (strcmp(w->files[i].name, name) == 0) {
            return &w->files[i];
        }
    }
    return NULL;
}

static void append(struct file *file, const void *data, size_t size)
{
    assert_true(file->size + size <= FILE_BYTES);
    memcpy(file->data + file->size, data, size);
    file->size += size;
    file->modified_ns = file->world->clock_ns += 1000000;
}

static struct file *create(struct world *w, const char *name)
{
    struct file *file = w->files;

    while (file->name[0] != '\0' || file->opens > 0) {
        assert_true(++file < w->files + FILES_MAX);
    }
    (void)snprintf(file->name, NAME_BYTES, "%s", name);
    file->is_compressed = strstr(name, ".gz") != NULL || strstr(name, ".part") != NULL;
    file->is_partial = false;
    file->size = 0;
    file->world = w;
    append(file, "", 0);
    return file;
}

/* --- the writer and the rotator --- */

/* Lines differ in length, so that some are shorter than the window and some are longer. */
static void begin_line(struct world *w)
{
    int width = (int)prng_below(&w->chance, happens(w, 8) ? LINE_MAX_BYTES - 30 : 20);
    const char *header = w->is_csv && w->written->size == 0 ? "number,text\n" : "";

    if (w->is_csv && happens(w, 20)) {
        (void)snprintf(w->rest, sizeof(w->rest), "%sbad,%" PRIu64 ",line\n", header, w->clock_ns);
    } else {
        (void)snprintf(w->rest, sizeof(w->rest),
                w->is_json                   ? "%s{\"n\":%" PRIu64 ",\"text\":[\"%*s\"]}\n"
                : w->is_csv && happens(w, 5) ? "%s%" PRIu64 ",\"two\nlines%*s\"\n"
                                             : "%s%" PRIu64 ",text%*s\n",
                header, w->lines, width, "");
        w->hashes[w->lines++] =
                hash_xxh3(bytes_of(w->rest + strlen(header), strlen(w->rest) - strlen(header) - 1));
    }
}

static void write_some(struct world *w)
{
    size_t size;

    if (w->rest[0] == '\0' && w->lines < LINES_MAX) {
        begin_line(w);
    }
    size = strlen(w->rest);
    if (size > 0) {
        size = happens(w, 4) ? 1 + prng_below(&w->chance, size) : size;
        append(w->written, w->rest, size);
        memmove(w->rest, w->rest + size, strlen(w->rest + size) + 1);
    }
}

static void finish_line(struct world *w)
{
    while (w->rest[0] != '\0') {
        write_some(w);
    }
}

struct name {
    char text[NAME_BYTES];
};

/* Returns the name of a rotated file. Counters pass 9, and days pass the end of a month. */
static struct name name_of(const struct world *w, unsigned n, const char *ending)
{
    static const char *const parts[ROTATORS][2] = {[LOGBACK] = {"log.2026-03-01.", ""},
            [LOG4J2] = {"log-", ".txt"},
            [LUMBERJACK] = {"log-2026-03-01T10-00-00.", ".txt"},
            [KUBELET] = {"log.20260301-100", ""},
            [SVLOGD] = {"log@", ""},
            [DATED] = {"log-2026-03-01_100", ".txt"}};
    const char *const *part = parts[w->rotator];
    struct name name;

    if (w->rotator == PYTHON_BY_DAY) {
        (void)snprintf(name.text, NAME_BYTES, "log.%02u-%02u-2026%s", (n + 27) % 31 + 1,
                3 + (n + 27) / 31, ending);
    } else {
        (void)snprintf(name.text, NAME_BYTES, "%s%0*u%s%s", part[0] == NULL ? "log." : part[0],
                part[0] != NULL && w->rotator >= LUMBERJACK ? 3 : 1, n,
                part[1] == NULL ? "" : part[1], ending);
    }
    return name;
}

static void plan(struct world *w, enum action action, const char *from, const char *to)
{
    struct step *step = &w->steps[w->steps_count++];

    assert_true(w->steps_count <= STEPS_MAX);
    step->action = action;
    (void)snprintf(step->from, NAME_BYTES, "%s", from);
    (void)snprintf(step->to, NAME_BYTES, "%s", to);
}

static void plan_copy(struct world *w, const char *from, const char *to)
{
    plan(w, CREATE, from, to);
    plan(w, COPY_HALF, from, to);
    plan(w, COPY_REST, from, to);
}

/* Only logrotate keeps a file's time, and only the kubelet hides the incomplete result. */
static void plan_compression(struct world *w, unsigned n, const char *ending)
{
    const struct name from = name_of(w, n, ending);
    const struct name to = name_of(w, n, w->rotator == KUBELET ? ".gz.tmp" : ".gz");

    plan_copy(w, from.text, to.text);
    if (w->rotator == KUBELET) {
        plan(w, RENAME, to.text, name_of(w, n, ".gz").text);
    } else if (w->rotator <= COPYTRUNCATE) {
        plan(w, KEEP_TIME, from.text, to.text);
    }
    plan(w, RENAME, from.text, "");
}

static void plan_shift(struct world *w, const char *ending)
{
    for (unsigned n = MIN(w->rotations, w->kept); n > 0; n--) {
        plan(w, RENAME, name_of(w, n, ending).text,
                n == w->kept ? "" : name_of(w, n + 1, ending).text);
    }
}

/* Only logrotate renames the file while the program is writing to it. */
static void plan_switch(struct world *w, unsigned n, const char *ending)
{
    if (w->rotator != LOGROTATE) {
        plan(w, CLOSE, "log", "");
    }
    plan(w, RENAME, "log", name_of(w, n, ending).text);
    plan(w, CREATE, name_of(w, n, ending).text, "log");
    plan(w, REOPEN, "log", "");
}

static void plan_rotation(struct world *w)
{
    unsigned n = ++w->rotations;

    w->steps_count = w->steps_done = 0;
    switch (w->rotator) {
    case LOGROTATE:
        plan_compression(w, 1, "");
        plan_shift(w, ".gz");
        plan_switch(w, 1, "");
        return;
    case COPYTRUNCATE: /* The writer pauses during the copy, because its lines would be lost. */
        plan_compression(w, 1, "");
        plan_shift(w, ".gz");
        plan(w, CLOSE, "log", "");
        plan_copy(w, "log", "log.1");
        plan(w, TRUNCATE, "log", "");
        plan(w, REOPEN, "log", "");
        return;
    case RSYNC:
    case PYTHON_BY_SIZE:
        if (w->rotator == RSYNC && !happens(w, 3)) {
            plan(w, CLOSE, "log", "");
            plan_copy(w, "log", ".log.new");
            plan(w, RENAME, ".log.new", "log");
            plan(w, REOPEN, "log", "");
        } else {
            plan_shift(w, "");
            plan_switch(w, 1, "");
        }
        return;
    case DOCKER:
        plan_shift(w, ".gz");
        plan_switch(w, 1, "");
        plan_compression(w, 1, "");
        return;
    case LOG4J2:
        for (unsigned i = 1; n > w->kept && i <= w->kept; i++) {
            plan(w, RENAME, name_of(w, i, ".gz").text, i == 1 ? "" : name_of(w, i - 1, ".gz").text);
        }
        plan_switch(w, MIN(n, w->kept), "");
        plan_compression(w, MIN(n, w->kept), "");
        return;
    case LOGBACK:
    case LUMBERJACK:
        plan_switch(w, n, w->rotator == LOGBACK ? "8812.tmp" : "");
        plan_compression(w, n, w->rotator == LOGBACK ? "8812.tmp" : "");
        break;
    case KUBELET:
        plan_compression(w, n - 1, "");
        plan_switch(w, n, "");
        break;
    case PYTHON_BY_DAY:
        plan_switch(w, n, "");
        break;
    case SVLOGD: /* The names do not show that one file is the compressed copy of the other. */
        plan_switch(w, n, ".u");
        plan_copy(w, name_of(w, n, ".u").text, name_of(w, n, ".part").text);
        plan(w, RENAME, name_of(w, n, ".part").text, name_of(w, n, "").text);
        plan(w, RENAME, name_of(w, n, ".u").text, "");
        break;
    case DATED:
        plan(w, CREATE, w->written->name, name_of(w, n, "").text);
        plan(w, REOPEN, name_of(w, n, "").text, "");
        break;
    case ROTATORS:
        fail();
    }
    if (n > w->kept) {
        plan(w, RENAME, name_of(w, n - w->kept - 1, "").text, "");
        plan(w, RENAME, name_of(w, n - w->kept - 1, ".gz").text, "");
    }
}

static void take_step(struct world *w, const struct step *step)
{
    struct file *from = find(w, step->from);
    struct file *to = find(w, step->to);

    if (from == NULL) {
        return;
    }
    switch (step->action) {
    case RENAME:
        (to == NULL ? from : to)->name[0] = '\0';
        memcpy(from->name, step->to, NAME_BYTES);
        break;
    case CREATE:
        create(w, step->to)->is_partial = true;
        break;
    case COPY_HALF:
    case COPY_REST:
        to->is_partial = step->action == COPY_HALF;
        append(to, from->data + to->size, to->is_partial ? from->size / 2 : from->size - to->size);
        break;
    case KEEP_TIME:
        to->modified_ns = from->modified_ns;
        break;
    case TRUNCATE:
        from->size = 0;
        append(from, "", 0);
        break;
    case CLOSE:
    case REOPEN:
        if (!w->cuts_lines || w->lines == LINES_MAX) {
            w->written = w->written == NULL ? from : w->written;
            finish_line(w);
        }
        w->written = step->action == REOPEN ? from : NULL;
        break;
    }
}

static bool is_rotating(const struct world *w)
{
    return w->steps_done < w->steps_count;
}

/* A first command does not send files that were rotated before it, so rotations begin after the
 * first commit. */
static void disturb(struct world *w)
{
    if (w->written != NULL && happens(w, 12)) {
        write_some(w);
    }
    if (is_rotating(w)) {
        if (happens(w, w->steps[w->steps_done].action == COPY_REST ? 20 : 3)) {
            take_step(w, &w->steps[w->steps_done++]);
        }
    } else if (w->lines < LINES_MAX && w->committed > 0 && w->rotations < ROTATIONS_MAX &&
               happens(w, 300)) {
        plan_rotation(w);
    }
}

/* --- the follower's view --- */

static struct follow_stat stat_of(const struct file *file)
{
    return (struct follow_stat){.inode = (uint64_t)(file - file->world->files) + 1,
            .size = file->size + (file->is_compressed && !file->is_partial ? 20 : 0),
            .modified_ns = file->modified_ns,
            .is_deleted = file->name[0] == '\0',
            .is_compressed = file->is_compressed};
}

static int list_files(void *context, follow_add_function *add, void *listing, struct error *err)
{
    struct world *w = context;

    w->listings++;
    for (size_t i = 0; i < FILES_MAX; i++) {
        if (w->files[i].name[0] == 'l') {
            const struct follow_stat stat = stat_of(&w->files[i]);

            add(listing, w->files[i].name, &stat);
            if (happens(w, 8)) {
                disturb(w);
            }
        }
    }
    return 0;
}

static int stat_path(void *context, struct follow_stat *stat, struct error *err)
{
    const struct file *file = find(context, "log");

    if (file != NULL) {
        *stat = stat_of(file);
    }
    disturb(context);
    return file == NULL ? error_set(err, ERR_NOT_FOUND, "there is no log") : 0;
}

static int open_file(void *context, const char *name, void **handle, struct error *err)
{
    struct file *file;

    disturb(context);
    file = find(context, name);
    if (file == NULL) {
        return error_set(err, ERR_NOT_FOUND, "there is no %s", name);
    }
    file->opens++;
    *handle = file;
    return 0;
}

static void stat_file(void *handle, struct follow_stat *stat)
{
    *stat = stat_of(handle);
}

/* A compressed file that is still being written is truncated. */
static int read_file(void *handle, uint64_t offset, uint8_t *to, size_t capacity, size_t *size,
        struct error *err)
{
    const struct file *file = handle;

    disturb(file->world);
    *size = offset < file->size ? MIN(capacity, file->size - offset) : 0;
    memcpy(to, file->data + MIN(offset, file->size), *size);
    return file->is_compressed && file->is_partial && *size < capacity
                   ? error_set(err, ERR_INVALID, "%s is truncated", file->name)
                   : 0;
}

static void close_file(void *handle)
{
    struct file *file = handle;

    assert_true(file->opens-- > 0);
}

/* No gap may be reported unless files expire. The writer acts only between system calls, which are
 * rare before the first dated file, so its first line can really take ten seconds. */
static void check_report(void *context, enum follow_level level, const char *text)
{
    struct world *w = context;

    if (level >= FOLLOW_WAIT && strstr(text, "skipped") == NULL &&
            !(level == FOLLOW_WAIT && w->rotator == DATED && w->lines == 1)) {
        w->has_loss |= level == FOLLOW_LOSS;
        if (w->rotations <= w->kept) {
            fail_msg("%s", text);
        }
    }
}

/* --- the source and the cluster --- */

static void start_follower(struct world *w)
{
    const struct stored_position *stored;
    struct error err;

    while (w->positions_count > 0 &&
            (w->committed == 0 || w->positions[w->positions_count - 1].records > w->committed)) {
        w->positions_count--;
    }
    stored = w->positions_count == 0 ? NULL : &w->positions[w->positions_count - 1];
    w->sent = w->committed;
    rows_init(&w->rows, &w->options, LINE_MAX_BYTES);
    assert_int_equal(follow_init(&w->follow, &w->interface, &w->rows,
                             (struct follow_options){.skips_bad = true,
                                     .joins_lines = w->cuts_lines && !w->is_json,
                                     .accepts_gap = w->kept < ROTATIONS_MAX},
                             &err),
            0);
    assert_int_equal(
            follow_resume(&w->follow,
                    stored == NULL ? bytes_text("") : bytes_of(stored->data, sizeof(stored->data)),
                    stored == NULL ? 0 : w->committed - stored->records, LINE_MAX_BYTES, &err),
            0);
}

static void stop_follower(struct world *w)
{
    follow_close(&w->follow);
    rows_close(&w->rows);
    for (size_t i = 0; i < FILES_MAX; i++) {
        assert_int_equal(w->files[i].opens, 0);
    }
}

static bool store_position(struct world *w)
{
    struct stored_position *stored = &w->positions[w->positions_count];

    assert_true(w->positions_count < POSITIONS_MAX);
    stored->records = w->sent;
    if (follow_position(&w->follow, stored->data).size == 0) {
        return false;
    }
    w->positions_count++;
    return true;
}

/* Each record must be the line that follows the previous record, whichever run has sent that. */
static void run_follower(struct world *w)
{
    struct error err;
    struct row row;
    uint64_t number;
    int status = follow_next(&w->follow, w->now_ms, w->committed == w->sent, &row, &err);

    if (status < 0) {
        fail_msg("%s", err.text);
    } else if (status == FOLLOW_POSITION) {
        assert_true(store_position(w));
    } else if (status == FOLLOW_RECORD) {
        struct bytes record = bytes_skip(row.record.body, w->is_json ? strlen("{\"n\":") : 0);

        assert_true(bytes_to_u64(bytes_cut(&record, ','), &number));
        assert_in_range(number, w->numbers[w->sent], w->has_loss ? LINES_MAX : w->numbers[w->sent]);
        w->numbers[++w->sent] = number + 1;
        assert_int_equal(hash_xxh3(row.record.body), w->hashes[number]);
    } else if (status == FOLLOW_IDLE) {
        w->now_ms += (uint64_t)follow_wait_ms(&w->follow, w->now_ms);
    }
    if (happens(w, 10)) {
        (void)store_position(w);
    }
}

static void let_others_run(struct world *w)
{
    for (uint64_t steps = prng_below(&w->chance, 1500); steps > 0; steps--) {
        disturb(w);
    }
}

static void run_story(struct world *w)
{
    start_follower(w);
    for (int i = 0; i < 200000 && (w->numbers[w->committed] < LINES_MAX || is_rotating(w)); i++) {
        run_follower(w);
        if (happens(w, 6)) {
            w->committed += prng_below(&w->chance, w->sent - w->committed + 1);
        }
        if (happens(w, 150) && i < 100000) {
            stop_follower(w);
            w->crashes++;
            let_others_run(w);
            start_follower(w);
        } else if (happens(w, 600)) {
            let_others_run(w); /* The follower is held up. */
        }
    }
    assert_int_equal(w->numbers[w->committed], LINES_MAX);
    stop_follower(w);
}

/* The seed also chooses the format and the kind of rotation. The caller frees the world. */
static struct world *open_world(uint64_t seed)
{
    struct world *w = xcalloc(1, sizeof(*w));

    prng_init(&w->chance, seed);
    w->now_ms = 1;
    w->is_csv = seed / ROTATORS % 4 == 1;
    w->is_json = seed / ROTATORS % 4 == 2;
    w->rotator = (enum rotator)(seed % ROTATORS);
    w->kept = seed % 5 == 4 ? 3 : ROTATIONS_MAX;
    w->cuts_lines = seed / ROTATORS % 4 >= 2 && w->kept == ROTATIONS_MAX;
    w->written = create(w, w->rotator == DATED ? name_of(w, 0, "").text : "log");
    if (w->is_csv) {
        w->options.keys = (struct record_key_options){
                .kind = RECORD_KEY_CSV, .format.delimiter = ',', .name = "text"};
    } else if (w->is_json) {
        w->options.keys = (struct record_key_options){.kind = RECORD_KEY_JSON, .name = "n"};
    }
    w->interface = (struct follow_files){.path = "log",
            .has_pattern = w->rotator == LOG4J2 || w->rotator == LUMBERJACK ||
                           w->rotator == DATED || w->rotator == SVLOGD,
            .is_dated = w->rotator == DATED,
            .context = w,
            .list = list_files,
            .stat_path = stat_path,
            .open = open_file,
            .stat = stat_file,
            .read = read_file,
            .close = close_file,
            .report = check_report};
    return w;
}

TEST(every_line_is_committed_once_and_in_order_despite_rotations_and_crashes)
{
    unsigned rotations = 0;
    unsigned crashes = 0;
    struct seeds s = seeds_from(1, 480);

    while (seeds_next(&s)) {
        struct world *w = open_world(s.seed);

        run_story(w);
        rotations += w->rotations;
        crashes += w->crashes;
        free(w);
    }
    assert_true(s.is_replay || (rotations > 1000 && crashes > 500));
}

/* With these seeds, copytruncate empties the next file while the follower is examining it. */
TEST(next_file_that_is_truncated_during_a_search_or_a_join_is_found_again)
{
    static const uint64_t seeds[] = {100345, 100921, 103513, 104221};

    for (size_t i = 0; i < COUNT_OF(seeds); i++) {
        struct world *w = open_world(seeds[i]);

        run_story(w);
        free(w);
    }
}

static void keep_report(void *context, enum follow_level level, const char *text)
{
    struct world *w = context;

    if (level >= FOLLOW_WAIT) {
        (void)error_set(&w->reported, 0, "%s", text);
    }
}

/* Returns the first result that ends the reading: a record, a wait or an error. */
static int read_on(struct world *w, struct row *row, struct error *err)
{
    int status;

    do {
        status = follow_next(&w->follow, w->now_ms, true, row, err);
    } while (status == FOLLOW_AGAIN || status == FOLLOW_POSITION);
    return status;
}

TEST(new_lines_are_not_skipped_in_the_place_of_committed_lines_that_the_file_has_lost)
{
    struct world *w = open_world(1);
    struct error err;
    struct row row;

    w->lines = LINES_MAX;
    w->interface.report = keep_report;
    append(w->written, "a\n", 2);
    start_follower(w);
    assert_int_equal(read_on(w, &row, &err), FOLLOW_RECORD);
    w->sent = 1;
    assert_true(store_position(w));
    stop_follower(w);

    w->committed = 3;
    start_follower(w);
    assert_int_equal(read_on(w, &row, &err), ERR_NOT_FOUND);
    assert_contains(err.text, "log has lost its last 2 committed records; add --accept-gap");
    w->follow.options.accepts_gap = true;
    assert_int_equal(read_on(w, &row, &err), FOLLOW_IDLE);
    append(w->written, "b\n", 2);
    assert_int_equal(read_on(w, &row, &err), FOLLOW_RECORD);
    assert_true(bytes_equal_text(row.record.body, "b"));
    stop_follower(w);
    free(w);
}

/* Starts a follower of a log that only the test changes. */
static struct world *open_quiet_world(const char *content)
{
    struct world *w = open_world(1);

    w->lines = LINES_MAX;
    w->interface.report = keep_report;
    append(w->written, content, strlen(content));
    start_follower(w);
    return w;
}

/* Runs the follower for 15 seconds, and commits everything. `records` are concatenated. */
static void expect(struct world *w, const char *records, const char *report)
{
    struct bytes rest = bytes_text(records);
    struct error err;
    struct row row;

    w->reported.text[0] = '\0';
    for (uint64_t end_ms = w->now_ms + 15000; w->now_ms < end_ms; w->now_ms += FOLLOW_POLL_MS) {
        int status = follow_next(&w->follow, w->now_ms, true, &row, &err);

        assert_true(status >= 0);
        if (status == FOLLOW_RECORD) {
            assert_true(bytes_starts_with(rest, row.record.body));
            rest = bytes_skip(rest, row.record.body.size);
            w->committed = ++w->sent;
        }
        if (status == FOLLOW_RECORD || status == FOLLOW_POSITION) {
            assert_true(store_position(w));
        }
    }
    assert_int_equal(rest.size, 0);
    assert_contains(w->reported.text, report);
    assert_true(report[0] != '\0' || w->reported.text[0] == '\0');
}

static void rotate_to(struct world *w, const char *name, const char *content)
{
    (void)snprintf(w->written->name, NAME_BYTES, "%s", name);
    w->written = create(w, "log");
    append(w->written, content, strlen(content));
}

static void restart(struct world *w)
{
    stop_follower(w);
    start_follower(w);
}

TEST(files_with_only_a_banner_are_told_apart)
{
    struct world *w = open_quiet_world("B\n");

    expect(w, "B", "");
    rotate_to(w, "log-20260301", "B\n");
    expect(w, "B", "");
    restart(w);
    append(w->written, "1\n", 2);
    rotate_to(w, "log-20260302", "B\n");
    rotate_to(w, "log-20260303", "B\n2\n");
    expect(w, "1BB2", "");
    stop_follower(w);
    free(w);
}

TEST(copies_of_sent_files_are_skipped_with_and_without_a_restart)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        struct world *w = open_quiet_world("1\n2\n");

        w->interface.has_pattern = true;
        expect(w, "12", "");
        rotate_to(w, "log.20260301", "3\n");
        rotate_to(w, "log.20260302", "4\n5\n");
        expect(w, "345", "");
        rotate_to(w, "log.20260303", "6\n");
        append(create(w, "log.saved.gz"), "1\n2\n", 4);
        append(create(w, "log.bak"), "4\n5\n", 4);
        append(create(w, "log.half"), "4\n", 2);
        if (restarts > 0) {
            restart(w);
        }
        expect(w, "6", "");
        stop_follower(w);
        free(w);
    }
}

TEST(files_that_repeat_a_line_or_a_banner_are_not_taken_for_copies)
{
    struct world *w = open_quiet_world("B\n1\n");

    w->interface.has_pattern = true;
    expect(w, "B1", "");
    rotate_to(w, "log.Mon.txt", "B\n1\n");
    rotate_to(w, "log.Tue.txt", "B\n");
    rotate_to(w, "log.Wednesday.txt", "B\n2\n");
    expect(w, "B1BB2", "");
    stop_follower(w);
    free(w);
}

/* Creates files that contain their own names, for a follower whose FILE is a pattern. */
static struct world *open_matches(const char *const *names, size_t count)
{
    struct world *w = open_world(DATED);

    w->lines = LINES_MAX;
    w->interface.report = keep_report;
    w->written->name[0] = '\0';
    for (size_t i = 0; i < count; i++) {
        w->written = create(w, names[i]);
        append(w->written, names[i], strlen(names[i]));
        append(w->written, "\n", 1);
    }
    return w;
}

TEST(pattern_is_refused_only_if_two_names_differ_in_words)
{
    static const struct {
        const char *names[2];
        int rc;
    } cases[] = {{{"l/web.log", "l/db.log"}, ERR_INVALID},
            {{"l/web-20260301.log", "l/db-20260301.log"}, ERR_INVALID},
            {{"l/app.log", "l/app-error.log"}, ERR_INVALID},
            {{"l/web/0.log", "l/db/0.log"}, ERR_INVALID}, {{"l/pg-Tue.log", "l/pg-Thu.log"}, 0},
            {{"l/01-June.log", "l/01-July.log"}, 0}, {{"l/@40a.s", "l/@40b.s"}, 0},
            {{"l/app.log.old", "l/app.log"}, 0}};

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct world *w = open_matches(cases[i].names, 2);

        rows_init(&w->rows, &w->options, LINE_MAX_BYTES);
        assert_int_equal(
                follow_init(&w->follow, &w->interface, &w->rows, (struct follow_options){0}, NULL),
                cases[i].rc);
        stop_follower(w);
        free(w);
    }
}

TEST(older_match_that_grows_is_reported_and_nothing_is_repeated)
{
    static const char *const names[][3] = {{"l1", "l2", "l3"}, {"l977", "l15", "l402"}};

    for (size_t i = 0; i < COUNT_OF(names); i++) {
        struct world *w = open_matches(names[i], 3);

        start_follower(w);
        expect(w, names[i][2], "");
        for (size_t turn = 0; turn < 6; turn++) {
            append(find(w, names[i][turn % 3]), "x\n", 2);
            expect(w, turn % 3 == 2 ? "x" : "", turn % 3 == 2 ? "" : "its own follower");
        }
        stop_follower(w);
        free(w);
    }
}

TEST(backlog_is_not_listed_again_for_each_file)
{
    static const char lines[] = "abcdefghijklmnopqrstuvwxyz";
    struct world *w = open_quiet_world("1\n");

    expect(w, "1", "");
    for (unsigned i = 0; i < 26; i++) {
        rotate_to(w, name_of(w, 26 - i, "").text, (const char[]){lines[i], '\n', '\0'});
    }
    w->listings = 0;
    expect(w, lines, "");
    assert_in_range(w->listings, 1, 6);
    stop_follower(w);
    free(w);
}

TEST(older_file_with_a_late_line_is_a_gap_and_is_not_sent_again)
{
    struct world *w = open_quiet_world("1\n");

    expect(w, "1", "");
    rotate_to(w, "log.30-03-2026", "2\n");
    rotate_to(w, "log.31-03-2026", "3\n");
    expect(w, "23", "");
    append(find(w, "log.30-03-2026"), "late\n", 5);
    rotate_to(w, "log.01-04-2026", "4\n");
    expect(w, "4", "log.30-03-2026 has grown too late");
    stop_follower(w);
    free(w);
}

TEST(late_line_does_not_reverse_the_order_of_two_numbered_files)
{
    struct world *w = open_quiet_world("1\n");

    expect(w, "1", "");
    restart(w);
    rotate_to(w, "log.2", "3\n");
    rotate_to(w, "log.1", "4\n");
    append(find(w, "log.2"), "2\n", 2);
    expect(w, "234", "");
    stop_follower(w);
    free(w);
}

TEST(names_that_repeat_an_hour_or_run_in_a_circle_are_ordered_by_time)
{
    static const char *const names[][3] = {{"log.1", "log.2", "log.0"},
            {"log.20261025-0250", "log.20261025-0210", "log.20261025-0300"}};

    for (size_t i = 0; i < COUNT_OF(names); i++) {
        struct world *w = open_quiet_world("1\n");

        expect(w, "1", "");
        rotate_to(w, names[i][0], "2\n");
        rotate_to(w, names[i][1], "3\n");
        rotate_to(w, names[i][2], "4\n");
        expect(w, "234", "");
        stop_follower(w);
        free(w);
    }
}

TEST(expiry_of_a_finished_file_is_a_possible_gap_only_after_a_restart)
{
    struct world *w = open_quiet_world("1\n");

    expect(w, "1", "");
    rotate_to(w, "", "");
    expect(w, "", "");
    append(w->written, "2\n", 2);
    expect(w, "2", "");
    rotate_to(w, "", "");
    expect(w, "", "");
    restart(w);
    append(w->written, "3\n", 2);
    expect(w, "3", "possible gap");
    stop_follower(w);
    free(w);
}

TEST(missing_file_and_endless_line_are_reported_but_a_buffered_line_is_not)
{
    struct world *w = open_quiet_world("1\n2");

    expect(w, "1", "");
    append(w->written, "\r3", 2);
    expect(w, "", "its last line does not end");
    w->written->name[0] = '\0';
    expect(w, "", "it does not exist");
    rotate_to(w, "", "4\n");
    expect(w, "2\r34", "the previous file was deleted");
    stop_follower(w);
    free(w);
}

TEST(program_that_keeps_writing_to_the_rotated_file_is_reported_until_it_stops)
{
    struct world *w = open_quiet_world("1\n");
    struct error err;
    struct row row;

    expect(w, "1", "");
    rotate_to(w, "log.1", "2\n");
    for (int i = 0; i < 30; i++, w->now_ms += 500) {
        append(find(w, "log.1"), "x\n", 2);
        assert_int_equal(read_on(w, &row, &err), FOLLOW_RECORD);
        assert_int_equal(read_on(w, &row, &err), FOLLOW_IDLE);
    }
    assert_contains(w->reported.text, "still writes to the rotated file");
    expect(w, "2", "rotated file");
    expect(w, "", "");
    stop_follower(w);
    free(w);
}

TEST(position_survives_encoding_and_other_bytes_are_rejected)
{
    const struct follow_position position = {1, 2, {3, 4, 5, 6}, 7, 8, 9, true};
    uint8_t memory[FOLLOW_POSITION_BYTES];
    struct bytes encoded = follow_position_encode(&position, memory);
    struct follow_position decoded;

    assert_memory_equal(memory, "wf\1\1\0\0\0\2\0\0\0\3\0\0\0\0\0\0\0\4", 20);
    assert_true(follow_position_decode(&decoded, encoded));
    assert_int_equal(decoded.place.modified_ns, 6);
    assert_int_equal(decoded.previous_size, 9);
    assert_true(decoded.is_finished);
    for (size_t size = 0; size < encoded.size; size++) {
        assert_false(follow_position_decode(&decoded, bytes_of(memory, size)));
    }
    memory[1] = 's';
    assert_false(follow_position_decode(&decoded, encoded));
}
