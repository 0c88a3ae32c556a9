/* Writing decisions to disk: in order, reported on the loop, and without blocking
 * on a slow disk. (A FIFO in place of the file blocks its writer until the test
 * reads it.) */
#define _GNU_SOURCE /* O_PATH */
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macros.h"
#include "node/daemon/store_writer_uv.h"
#include "tests/cmocka.h"

enum {
    WAIT_MIN_MS = 20000,
    ANSWERS_MAX = 16,
};

struct fixture {
    char base[32];
    char dir[64];
    char new_file[96]; /* The temporary name of the next decisions. */
    uv_loop_t loop;
    uv_timer_t patience;
    uv_timer_t ticks;
    struct store store;
    struct store_writer keeper;
    struct error answers[ANSWERS_MAX]; /* empty: kept */
    size_t answered;
    size_t promised; /* of these */
    uint64_t next_epoch; /* to be kept from the answer; 0: none */
    size_t ticked;
    bool is_late;
};

static void keep(struct fixture *f, uint64_t epoch)
{
    const struct checkpoint_decision decision = {
            .leader = 1, .generation = 1000, .epoch = epoch, .is_committed = true};

    store_writer_queue(
            &f->keeper, &(struct node_action){.type = NODE_STORE_DECISION, .decision = decision});
}

static void on_stored(void *owner, enum node_action_type kind, const char *why)
{
    struct fixture *f = owner;
    uint64_t next = f->next_epoch;

    assert_true(f->answered < ANSWERS_MAX);
    if (why != NULL) {
        (void)error_set(&f->answers[f->answered], 0, "%s", why);
    }
    f->answered++;
    f->promised += kind == NODE_STORE_RESERVATION;
    f->next_epoch = 0;
    if (next != 0) {
        keep(f, next);
    }
}

static void on_patience(uv_timer_t *timer)
{
    struct fixture *f = timer->data;

    f->is_late = true;
}

static void on_tick(uv_timer_t *timer)
{
    struct fixture *f = timer->data;

    f->ticked++;
}

static void open_store(struct fixture *f)
{
    struct error err;

    if (store_open(&f->store, f->dir, false, &err) != 0) {
        fail_msg("%s", err.text);
    }
}

static int setup(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    strcpy(f->base, "/tmp/weft-keeper-XXXXXX");
    assert_non_null(mkdtemp(f->base));
    snprintf(f->dir, sizeof(f->dir), "%s/kept", f->base);
    snprintf(f->new_file, sizeof(f->new_file), "%s/decisions.new", f->dir);
    open_store(f);
    assert_int_equal(uv_loop_init(&f->loop), 0);
    assert_int_equal(uv_timer_init(&f->loop, &f->patience), 0);
    assert_int_equal(uv_timer_init(&f->loop, &f->ticks), 0);
    f->patience.data = f;
    f->ticks.data = f;
    uv_timer_start(&f->patience, on_patience, WAIT_MIN_MS, 0);
    f->keeper.owner = f;
    f->keeper.on_stored = on_stored;
    assert_true(store_writer_init(&f->keeper, &f->loop, &f->store));
    *context = f;
    return 0;
}

static int teardown(void **context)
{
    static const char *const NAMES[] = {
            "identity", "decisions", "decisions.new", "promise", "lock"};
    struct fixture *f = *context;
    char path[96];

    store_writer_close(&f->keeper);
    store_writer_close(&f->keeper); /* may be called twice */
    uv_close((uv_handle_t *)&f->patience, NULL);
    uv_close((uv_handle_t *)&f->ticks, NULL);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    store_close(&f->store);
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        snprintf(path, sizeof(path), "%s/%s", f->dir, NAMES[i]);
        (void)unlink(path);
    }
    (void)rmdir(f->dir);
    (void)rmdir(f->base);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, setup, teardown)

static void run_until_answered(struct fixture *f, size_t count)
{
    while (f->answered < count) {
        assert_false(f->is_late);
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(f->answered, count);
}

static void assert_on_disk(struct fixture *f, size_t count)
{
    store_close(&f->store);
    open_store(f);
    assert_int_equal(f->store.decisions_count, count);
}

/* From now on writes block until the test reads. */
static void hang_disk(const struct fixture *f)
{
    assert_int_equal(mkfifo(f->new_file, 0600), 0);
}

static int release_disk(const struct fixture *f)
{
    int fd = open(f->new_file, O_RDONLY | O_NONBLOCK);

    assert_true(fd >= 0);
    return fd;
}

FIXTURE_TEST(decisions_are_written_in_order_and_reported_on_the_loop)
{
    struct fixture *f = *state;

    for (uint64_t epoch = 1; epoch <= STORE_WRITER_JOBS_MAX; epoch++) {
        keep(f, epoch);
    }
    assert_int_equal(f->answered, 0);
    run_until_answered(f, STORE_WRITER_JOBS_MAX);
    for (size_t i = 0; i < STORE_WRITER_JOBS_MAX; i++) {
        assert_string_equal(f->answers[i].text, "");
    }
    assert_on_disk(f, STORE_WRITER_JOBS_MAX);
    for (size_t i = 0; i < STORE_WRITER_JOBS_MAX; i++) {
        assert_int_equal(f->store.decisions[i].epoch, i + 1);
    }
}

FIXTURE_TEST(a_reservation_is_written_in_order)
{
    struct fixture *f = *state;

    keep(f, 1);
    store_writer_queue(
            &f->keeper, &(struct node_action){.type = NODE_STORE_RESERVATION, .epoch = 1024});
    keep(f, 2);
    run_until_answered(f, 3);
    assert_int_equal(f->promised, 1);
    assert_string_equal(f->answers[1].text, "");
    assert_on_disk(f, 2);
    assert_int_equal(f->store.reserved_epoch, 1024);
}

FIXTURE_TEST(a_result_may_queue_the_next_decision)
{
    struct fixture *f = *state;

    keep(f, 1);
    f->next_epoch = 2;
    run_until_answered(f, 2);
    assert_on_disk(f, 2);
}

FIXTURE_TEST(a_failed_write_is_reported_with_its_reason)
{
    struct fixture *f = *state;

    assert_int_equal(mkdir(f->new_file, 0700), 0);
    keep(f, 1);
    keep(f, 2);
    run_until_answered(f, 2);
    assert_contains(f->answers[0].text, "epoch 1");
    assert_contains(f->answers[1].text, "epoch 2");
    assert_false(f->store.in_doubt);
    assert_int_equal(rmdir(f->new_file), 0);
    keep(f, 3);
    run_until_answered(f, 3);
    assert_string_equal(f->answers[2].text, "");
    assert_on_disk(f, 1);
}

FIXTURE_TEST(an_uncertain_write_is_reported)
{
    struct fixture *f = *state;

    assert_int_equal(close(f->store.dir_fd), 0);
    f->store.dir_fd = open(f->dir, O_PATH | O_DIRECTORY); /* cannot be synced */
    keep(f, 1);
    run_until_answered(f, 1);
    assert_contains(f->answers[0].text, "epoch 1");
    assert_true(f->store.in_doubt);
}

FIXTURE_TEST(the_loop_goes_on_while_the_disk_hangs)
{
    struct fixture *f = *state;
    int fd;

    hang_disk(f);
    keep(f, 1);
    uv_timer_start(&f->ticks, on_tick, 1, 1);
    while (f->ticked < 50) {
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(f->answered, 0);
    fd = release_disk(f);
    run_until_answered(f, 1);
    assert_string_not_equal(f->answers[0].text, ""); /* a pipe has no sync */
    (void)close(fd);
}

FIXTURE_TEST(closing_waits_for_the_running_one_and_drops_the_others)
{
    struct fixture *f = *state;
    int fd;

    hang_disk(f);
    keep(f, 1);
    keep(f, 2);
    uv_timer_start(&f->ticks, on_tick, 1, 1);
    while (f->ticked < 50) { /* The first job has begun by then. */
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    uv_timer_stop(&f->ticks);
    store_writer_close(&f->keeper);
    fd = release_disk(f);
    while (f->keeper.count > 0) {
        assert_false(f->is_late);
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    (void)close(fd);
    assert_int_equal(f->answered, 0);
}
