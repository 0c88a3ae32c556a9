/* A follower on a simulated directory. A writer appends lines in pieces, and a rotator works like
 * logrotate, one step at a time. Both also act between any two of the follower's system calls. The
 * cluster commits a random part of what was sent, and the follower crashes at random. In the end,
 * the committed records must be exactly the lines that were written. */
#include "clients/records/follow/follow.h"

#include "base/macros.h"
#include "base/prng.h"
#include "base/xmalloc.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

enum {
    FILES_MAX = 64,
    ROTATIONS_MAX = 12,
    FILE_BYTES = 64 << 10,
    LINES_MAX = 400,
    LINE_MAX_BYTES = 300,
    NAME_BYTES = 32,
    POSITIONS_MAX = 4096,
};

/* An inode. It is reused as soon as it has neither a name nor a reader. */
struct file {
    char name[NAME_BYTES]; /* Empty if the file is deleted. */
    unsigned opens;
    bool is_compressed;
    uint64_t modified_ns;
    size_t size;
    uint8_t data[FILE_BYTES];
    struct world *world;
};

enum rotation_step {
    RESTING,
    COMPRESSING, /* log.1.gz has been created. */
    SHIFTING, /* The file with the number `shifted` is renamed next. */
    CREATING, /* The live file has been renamed. */
    REOPENING, /* The new file exists, and the writer still writes to the old one. */
    COPYING, /* Half of the live file has been copied to log.1. */
    TRUNCATING,
};

struct stored_position {
    uint64_t records;
    uint8_t data[FOLLOW_POSITION_BYTES];
};

struct world {
    struct prng chance;
    uint64_t now_ms;
    uint64_t clock_ns; /* The time of the latest modification. */
    bool is_calm;
    bool is_csv;
    bool copies; /* The log is rotated with copytruncate. */
    struct file files[FILES_MAX];

    struct file *written; /* The writer's open file. */
    char rest[2 * LINE_MAX_BYTES]; /* The part of the current line that is not written yet. */
    uint64_t lines; /* The good lines that the writer has begun. */
    enum rotation_step step;
    unsigned rotations;
    unsigned shifted;

    struct follow_files interface;
    struct rows_options options;
    struct rows rows;
    struct follow follow;
    uint64_t sent; /* Like `committed`, this counts the records of all runs. */
    uint64_t committed;
    struct stored_position positions[POSITIONS_MAX];
    size_t positions_count;
    unsigned crashes;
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
    file->modified_ns = ++file->world->clock_ns;
}

static struct file *create(struct world *w, const char *name)
{
    struct file *file = w->files;

    while (file->name[0] != '\0' || file->opens > 0) {
        assert_true(++file < w->files + FILES_MAX);
    }
    (void)snprintf(file->name, NAME_BYTES, "%s", name);
    file->is_compressed = strstr(name, ".gz") != NULL;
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
                w->is_csv && happens(w, 5) ? "%s%" PRIu64 ",\"two\nlines%*s\"\n"
                                           : "%s%" PRIu64 ",text%*s\n",
                header, w->lines++, width, "");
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

static void shift_one(struct world *w)
{
    char name[NAME_BYTES];
    struct file *file;

    if (w->shifted > 0) {
        (void)snprintf(name, sizeof(name), "log.%u.gz", w->shifted--);
        file = find(w, name);
        (void)snprintf(file->name, NAME_BYTES, "log.%u.gz", w->shifted + 2);
    } else if (w->copies) {
        finish_line(w);
        append(create(w, "log.1"), w->written->data, w->written->size / 2);
        w->step = COPYING;
    } else {
        (void)strcpy(w->written->name, "log.1");
        w->step = CREATING;
    }
}

static void rotate_one_step(struct world *w)
{
    struct file *first = find(w, "log.1");
    struct file *compressed = find(w, "log.1.gz");

    switch (w->step) {
    case RESTING:
        w->shifted = w->rotations++;
        w->step = first != NULL ? COMPRESSING : SHIFTING;
        if (first != NULL) {
            (void)create(w, "log.1.gz");
        }
        break;
    case COMPRESSING:
        append(compressed, first->data, first->size);
        compressed->modified_ns = first->modified_ns;
        first->name[0] = '\0';
        w->step = SHIFTING;
        break;
    case SHIFTING:
        shift_one(w);
        break;
    case CREATING:
        (void)create(w, "log");
        w->step = REOPENING;
        break;
    case REOPENING:
        finish_line(w);
        w->written = find(w, "log");
        w->step = RESTING;
        break;
    case COPYING:
        append(first, w->written->data + first->size, w->written->size - first->size);
        w->step = TRUNCATING;
        break;
    case TRUNCATING:
        w->written->size = 0;
        append(w->written, "", 0);
        w->step = RESTING;
        break;
    }
}

/* The writer pauses during a copy, because copytruncate would lose its lines. A first command does
 * not send files that were rotated before it, so rotations begin after the first commit. */
static void disturb(struct world *w)
{
    if (w->step < COPYING && happens(w, 12)) {
        write_some(w);
    }
    if (w->step != RESTING ? happens(w, 3)
                           : !w->is_calm && w->committed > 0 && w->rotations < ROTATIONS_MAX &&
                                     happens(w, 400)) {
        rotate_one_step(w);
    }
}

/* --- the follower's view --- */

static struct follow_stat stat_of(const struct file *file)
{
    return (struct follow_stat){.inode = (uint64_t)(file - file->world->files) + 1,
            .size = file->size,
            .modified_ns = file->modified_ns,
            .is_deleted = file->name[0] == '\0',
            .is_compressed = file->is_compressed};
}

static int list_files(void *context, follow_add_function *add, void *listing, struct error *err)
{
    struct world *w = context;

    for (size_t i = 0; i < FILES_MAX; i++) {
        if (w->files[i].name[0] != '\0') {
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
    return file->world->step == COMPRESSING && strcmp(file->name, "log.1.gz") == 0
                   ? error_set(err, ERR_INVALID, "log.1.gz is truncated")
                   : 0;
}

static void close_file(void *handle)
{
    struct file *file = handle;

    assert_true(file->opens-- > 0);
}

/* Nothing is lost in these stories, so no gap may be reported. */
static void check_report(void *context, bool is_problem, const char *text)
{
    if (is_problem && strstr(text, "skipped") == NULL && strstr(text, "was truncated") == NULL) {
        fail_msg("%s", text);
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
                             (struct follow_options){.skips_bad = true}, &err),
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
        struct bytes record = row.record.body;

        assert_true(bytes_to_u64(bytes_cut(&record, ','), &number));
        assert_int_equal(number, w->sent++);
        assert_true(bytes_starts_with(record, bytes_text("text")) ||
                    record.data[record.size - 1] == '"');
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
    for (int i = 0; i < 200000 && (w->committed < LINES_MAX || w->step != RESTING); i++) {
        w->is_calm = w->lines == LINES_MAX;
        run_follower(w);
        if (happens(w, 6)) {
            w->committed += prng_below(&w->chance, w->sent - w->committed + 1);
        }
        if (happens(w, 150)) {
            stop_follower(w);
            w->crashes++;
            let_others_run(w);
            start_follower(w);
        } else if (happens(w, 600)) {
            let_others_run(w); /* The follower is held up. */
        }
    }
    assert_int_equal(w->committed, LINES_MAX);
    stop_follower(w);
}

/* The seed also chooses the format and the kind of rotation. The caller frees the world. */
static struct world *open_world(uint64_t seed)
{
    struct world *w = xcalloc(1, sizeof(*w));

    prng_init(&w->chance, seed);
    w->now_ms = 1;
    w->is_csv = seed % 2 == 0;
    w->copies = seed % 3 == 0;
    w->written = create(w, "log");
    if (w->is_csv) {
        w->options.keys = (struct record_key_options){
                .kind = RECORD_KEY_CSV, .format.delimiter = ',', .name = "text"};
    }
    w->interface = (struct follow_files){.path = "log",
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
    struct seeds s = seeds_from(1, 200);

    while (seeds_next(&s)) {
        struct world *w = open_world(s.seed);

        run_story(w);
        rotations += w->rotations;
        crashes += w->crashes;
        free(w);
    }
    assert_true(s.is_replay || (rotations > 1000 && crashes > 500));
}

static void ignore_report(void *context, bool is_problem, const char *text)
{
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

    w->is_calm = true;
    w->lines = LINES_MAX;
    w->interface.report = ignore_report;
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

TEST(position_survives_encoding_and_other_bytes_are_rejected)
{
    const struct follow_position position = {1, 2, {3, 4, 5, 6}, 7, 8, 9};
    uint8_t memory[FOLLOW_POSITION_BYTES];
    struct bytes encoded = follow_position_encode(&position, memory);
    struct follow_position decoded;

    assert_memory_equal(memory, "wf\1\1\0\0\0\2\0\0\0\3\0\0\0\0\0\0\0\4", 20);
    assert_true(follow_position_decode(&decoded, encoded));
    assert_int_equal(decoded.place.modified_ns, 6);
    assert_int_equal(decoded.previous_size, 9);
    for (size_t size = 0; size < encoded.size; size++) {
        assert_false(follow_position_decode(&decoded, bytes_of(memory, size)));
    }
    memory[1] = 's';
    assert_false(follow_position_decode(&decoded, encoded));
}
