/* A storage without a node. tests/e2e/postgres/storage_test.py has one with a node. */
#include <errno.h>

#include "clients/c/weft.h"
#include "tests/cmocka.h"

struct script {
    int prepare_result;
    unsigned prepared;
    unsigned waits_left;
};

static int prepare(void *context)
{
    struct script *script = context;

    script->prepared++;
    return script->prepare_result;
}

static int count_wait(void *context, struct weft_poll what, int timeout_ms)
{
    struct script *script = context;

    assert_int_equal(what.fd, -1);
    assert_in_range(timeout_ms, 0, 100);
    return --script->waits_left == 0 ? WEFT_END : WEFT_OK;
}

static struct weft_storage *open_storage(struct script *script)
{
    const struct weft_storage_functions functions = {.prepare = prepare, .wait = count_wait};

    return weft_storage_open("/nonexistent/s", "words", 0, &functions, script);
}

TEST(sink_waits_for_its_node_until_the_storage_stops_it)
{
    struct script script = {.waits_left = 3};
    struct weft_storage *storage = open_storage(&script);
    struct weft_verdict verdict;

    assert_int_equal(weft_storage_run(storage), WEFT_END);
    assert_int_equal(script.prepared, 3);
    assert_int_equal(weft_storage_ask(storage, 0, 0, 100, &verdict), WEFT_AGAIN);
    weft_storage_close(storage);
}

TEST(sink_can_run_again_after_an_error_of_the_storage)
{
    struct script script = {.prepare_result = WEFT_ERROR, .waits_left = 1};
    struct weft_storage *storage = open_storage(&script);

    assert_int_equal(weft_storage_run(storage), WEFT_ERROR);
    assert_int_equal(errno, EIO);
    assert_contains(weft_storage_error(storage), "a function of the storage has failed");
    script.prepare_result = WEFT_OK;
    assert_int_equal(weft_storage_run(storage), WEFT_END);
    assert_int_equal(script.prepared, 2);
    weft_storage_close(storage);
}

TEST(failure_stays_unreported_without_a_node)
{
    struct weft_storage *storage = open_storage(NULL);

    weft_storage_report(storage, &(struct weft_report){.name = "db", .batches = WEFT_NO_BACKLOG});
    assert_int_equal(weft_storage_flush_failures(storage), WEFT_OK);
    weft_storage_add_failure(storage, WEFT_ACTIVITIES - 1, "broken", NULL);
    weft_storage_add_failure(storage, WEFT_ACTIVITIES, "out of range", NULL);
    weft_storage_end_failures(storage, WEFT_ACTIVITIES, 0);
    assert_int_equal(weft_storage_flush_failures(storage), WEFT_AGAIN);
    weft_storage_stop_reports(storage, 0);
    weft_storage_close(storage);
}

TEST(storage_that_could_not_be_allocated_fails)
{
    struct weft_verdict verdict;

    assert_int_equal(weft_storage_run(NULL), WEFT_ERROR);
    assert_int_equal(errno, ENOMEM);
    assert_int_equal(weft_storage_ask(NULL, 0, 0, 0, &verdict), WEFT_AGAIN);
    assert_int_equal(weft_storage_report(NULL, &(struct weft_report){.name = "db"}), 0);
    weft_storage_close(NULL);
}
