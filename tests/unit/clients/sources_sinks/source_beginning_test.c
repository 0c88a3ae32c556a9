/* The detection of a named source that repeats its first records. Each record is one letter. */
#include "clients/c/sources_sinks/source_beginning.h"
#include "tests/cmocka.h"

#define ORDERS "abcdefghijklmnopqrstuvwxyz"

/* What the cluster stores for a name. */
struct name {
    uint64_t committed;
    uint64_t beginning;
};

enum manner {
    IN_ONE_FRAME,
    ONE_BY_ONE,
    RESUMING, /* The program has asked what is committed, and has left that out. */
};

/* Runs a source to its end, and commits what it has sent. Returns false if it is refused. */
static bool run(struct name *name, const char *records, enum manner manner)
{
    struct source_beginning b = {.is_resuming = manner == RESUMING};
    size_t count = strlen(records);
    size_t sent = 0;

    source_beginning_start(&b, name->committed, name->beginning);
    for (size_t i = 0; i < count; i++) {
        uint64_t report;

        if (b.is_active) {
            source_beginning_add(&b, bytes_of(&records[i], 1));
        }
        if (manner == IN_ONE_FRAME && i + 1 < count) {
            continue;
        }
        if (source_beginning_is_repeated(&b, i + 1 == count && sent == 0)) {
            return false;
        }
        report = source_beginning_take_report(&b);
        name->beginning = report != 0 ? report : name->beginning;
        name->committed += i + 1 - sent;
        sent = i + 1;
    }
    return true;
}

TEST(repeated_beginning_is_refused_at_its_last_record)
{
    struct name name = {0};

    assert_true(run(&name, ORDERS, ONE_BY_ONE));
    assert_false(run(&name, ORDERS, IN_ONE_FRAME));
    assert_int_equal(name.committed, 26);
    assert_false(run(&name, "abcdefghijklmnop123", ONE_BY_ONE));
    assert_int_equal(name.committed, 26 + SOURCE_BEGINNING_RECORDS - 1);
    assert_true(run(&name, "abcdefghijklmno1234", IN_ONE_FRAME));
    assert_true(run(&name, ORDERS, RESUMING));
    assert_false(run(&name, ORDERS, IN_ONE_FRAME));
}

TEST(short_beginning_is_refused_only_as_a_whole_unsent_input)
{
    struct name name = {0};

    assert_true(run(&name, "abc", IN_ONE_FRAME));
    assert_false(run(&name, "abc", IN_ONE_FRAME));
    assert_true(run(&name, "abc", ONE_BY_ONE));
    assert_true(run(&name, ORDERS, IN_ONE_FRAME));
    assert_false(run(&name, ORDERS, IN_ONE_FRAME));
}

TEST(identical_records_are_no_evidence)
{
    struct name name = {0};

    for (int i = 0; i < 2; i++) {
        assert_true(run(&name, "aaaaaaaaaaaaaaaaaaaa", IN_ONE_FRAME));
    }
}

TEST(resuming_source_completes_the_beginning)
{
    struct name name = {0};

    assert_true(run(&name, "abcde", RESUMING));
    assert_true(run(&name, &ORDERS[5], RESUMING));
    assert_false(run(&name, ORDERS, IN_ONE_FRAME));
}

TEST(resuming_source_does_not_take_the_middle_for_the_beginning)
{
    struct name name = {.committed = 100};

    assert_true(run(&name, ORDERS, RESUMING));
    assert_int_equal(name.beginning, 0);
}

TEST(beginning_without_committed_records_is_ignored)
{
    struct name name = {0};

    assert_true(run(&name, ORDERS, IN_ONE_FRAME));
    name.committed = 0;
    assert_true(run(&name, ORDERS, IN_ONE_FRAME));
}
