/* The sentences here come from the releases, so they must never be changed. */
#include "base/macros.h"
#include "shuffle/wire/legacy_texts.h"
#include "tests/cmocka.h"

TEST(the_words_that_released_peers_look_for_are_unchanged)
{
    assert_string_equal(SHUFFLE_LEGACY_FORGET_STAGE, "weft forget stage");
    assert_string_equal(SHUFFLE_LEGACY_WITHOUT_PARTITION, "without --partition");
    assert_string_equal(SHUFFLE_LEGACY_OTHER_FORMAT, "takes records of another format");
    assert_string_equal(SHUFFLE_LEGACY_NO_SINK, "no node has one");
    assert_string_equal(SHUFFLE_LEGACY_CANNOT_STORE, "cannot store records");
    assert_string_equal(SHUFFLE_LEGACY_DISK_FULL, "is full");
    assert_string_equal(SHUFFLE_LEGACY_COLUMNS, "columns:");
}

TEST(permanent_refusals_are_recognized_by_their_advice)
{
    static const struct {
        const char *text;
        enum shuffle_reason_code code;
    } rows[] = {
            {"stage s has 2 partitions; use --partition I/2, or stop its workers and run: weft "
             "forget stage s",
                    SHUFFLE_REFUSED_PARTITION_COUNT},
            {"the cluster has 4096 partitions, and 1 more would exceed its limit of 4096; remove "
             "those of a stage that is no longer used with: weft forget stage STAGE",
                    SHUFFLE_REFUSED_PARTITIONS_FULL},
            {"stage s has a sink on node 1 that runs without --partition; stop that sink first",
                    SHUFFLE_REFUSED_UNPARTITIONED_SINK},
            {"node 1 already has a sink of partition that has no partition",
                    SHUFFLE_REASON_UNKNOWN},
            {"", SHUFFLE_REASON_UNKNOWN},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_int_equal(shuffle_legacy_refusal(bytes_text(rows[i].text)), rows[i].code);
    }
}

TEST(a_wait_yields_its_code_and_the_first_node_that_it_names)
{
    static const struct {
        const char *text;
        struct shuffle_wire_reason reason;
    } rows[] = {
            {"waiting for a sink of stage s: no node has one", {SHUFFLE_WAIT_NO_SINK, 0}},
            {"waiting for a sink of stage s: no node has one; the sink on node 2 cannot store "
             "records: the disk that holds /w is full",
                    {SHUFFLE_WAIT_SINK_CANNOT_STORE, 2}},
            {"waiting for node 31, which is not accepting records", {SHUFFLE_WAIT_OTHER, 31}},
            {"waiting for a connection between nodes 1 and 2", {SHUFFLE_WAIT_OTHER, 0}},
            {"waiting for the sink of stage node on node 3", {SHUFFLE_WAIT_OTHER, 3}},
            {"waiting for node 99999999999999999999", {SHUFFLE_WAIT_OTHER, 0}},
            {"waiting for this node", {SHUFFLE_WAIT_OTHER, 0}},
            {"this node is still joining its cluster", {SHUFFLE_REASON_UNKNOWN, 0}},
            {"", {SHUFFLE_WAIT_RESTING, 0}},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct shuffle_wire_reason reason = shuffle_legacy_wait(bytes_text(rows[i].text));

        assert_int_equal(reason.code, rows[i].reason.code);
        assert_int_equal(reason.node, rows[i].reason.node);
    }
}

TEST(a_full_disk_is_told_from_other_disk_errors)
{
    assert_true(shuffle_legacy_is_disk_full(bytes_text("the disk that holds /w is full")));
    assert_true(shuffle_legacy_is_disk_full(bytes_text("No space left on device")));
    assert_false(shuffle_legacy_is_disk_full(bytes_text("Read-only file system")));
}

TEST(the_word_for_columns_counts_only_at_the_beginning)
{
    struct bytes text = bytes_text("columns:this source has other columns:");

    assert_true(shuffle_legacy_strip_columns(&text));
    assert_false(shuffle_legacy_strip_columns(&text));
    assert_true(bytes_equal_text(text, "this source has other columns:"));
}
