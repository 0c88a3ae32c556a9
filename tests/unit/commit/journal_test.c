/* The encoding of the file `commits`, and what its reader makes of torn and damaged files. */
#include "base/hash.h"
#include "base/prng.h"
#include "commit/tables/delta.h"
#include "commit/tables/journal.h"
#include "tests/cmocka.h"
#include "tests/unit/commit/stored_file.h"

TEST_SET(sanitized);

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)

enum {
    SECTOR = COMMIT_JOURNAL_SECTOR_BYTES,
    ROOM_BYTES = 8 * SECTOR,
    FILE_ID = 0x0201,
    /* A value of this size needs an entry of two sectors. */
    LONG_VALUE_BYTES = 700,
};

struct fixture {
    struct commit_journal journal;
    struct stored_file file;
};

static void begin_file(struct fixture *f, uint64_t id)
{
    struct commit_write write =
            commit_journal_snapshot(&f->journal, id, BYTES("state"), ROOM_BYTES);

    stored_file_write(&f->file, &write);
}

static int set_up(void **state)
{
    *state = xcalloc(1, sizeof(struct fixture));
    begin_file(*state, FILE_ID);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    commit_journal_close(&f->journal);
    stored_file_remove(&f->file);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

/* Appends an entry in which the promised round is `round`. Returns false if it does not fit. */
static bool append(struct fixture *f, uint64_t round, struct bytes accepted)
{
    const struct commit_journal_acceptor acceptor = {{round, 2}, 3, 4, accepted};
    struct commit_write write;

    if (!commit_journal_append(&f->journal, &acceptor, &write)) {
        return false;
    }
    stored_file_write(&f->file, &write);
    return true;
}

/* Appends the rounds 1 to 3, each in two sectors. */
static void append_three_long_entries(struct fixture *f)
{
    uint8_t value[LONG_VALUE_BYTES];

    for (uint8_t round = 1; round <= 3; round++) {
        memset(value, round, sizeof(value));
        assert_true(append(f, round, bytes_of(value, sizeof(value))));
    }
    assert_int_equal(f->journal.offset, 7 * SECTOR);
}

/* Asserts the last round that can be read, and why the reading ends there. */
static void assert_read(struct bytes file, uint64_t round, enum commit_journal_item end)
{
    struct commit_journal_reader r;
    enum commit_journal_item item;

    assert_true(commit_journal_reader_init(&r, file));
    assert_true(bytes_equal_text(r.snapshot, "state"));
    do {
        item = commit_journal_read(&r);
    } while (item == COMMIT_JOURNAL_ACCEPTOR || item == COMMIT_JOURNAL_DECIDED);
    assert_int_equal(item, end);
    assert_int_equal(r.acceptor.promised.round, round);
    commit_journal_reader_close(&r);
}

/* `frame` is what follows the checksum, which is at `at`. Zeros must fill the rest of the sector. */
static void assert_frame(const struct fixture *f, size_t at, struct bytes frame)
{
    struct reader r = reader_of(bytes_skip(stored_file_bytes(&f->file), at));

    assert_int_equal(reader_u64le(&r), hash_xxh3(frame));
    assert_memory_equal(reader_take(&r, frame.size).data, frame.data, frame.size);
    while (r.rest.size % SECTOR != 0) {
        assert_int_equal(reader_u8(&r), 0);
    }
}

FIXTURE_TEST(file_has_the_documented_bytes)
{
    struct fixture *f = *state;

    commit_journal_add_decided(&f->journal, BYTES("the value of epoch 7"));
    assert_true(append(f, 1, BYTES("the value of epoch 8")));
    assert_int_equal(f->file.size, SECTOR + ROOM_BYTES);
    assert_memory_equal(f->file.data, "weft commits 5\n", 15);
    assert_frame(f, 15,
            BYTES("\1\2\0\0\0\0\0\0"
                  "\0\0\0\0\0\0\0\0"
                  "\x09\0\0\0"
                  "\0\x12\0\0"
                  "state"));
    assert_frame(f, SECTOR,
            BYTES("\1\2\0\0\0\0\0\0"
                  "\1\0\0\0\0\0\0\0"
                  "\x63\0\0\0"
                  "D\x14\0\0\0"
                  "\x14\0\0\0the value of epoch 7\0\0\0\0\0\0\0\0"
                  "A\1\0\0\0\0\0\0\0\2\0\0\0\0\0\0\0\3\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0"
                  "\x14\0\0\0"
                  "\0\0\0\0\0\0\0\0\x13\0\0\0"
                  "\1\0\0\0"
                  "8\0\0\0\0\0\0\0\0"));
}

FIXTURE_TEST(items_are_read_in_the_order_in_which_they_were_added)
{
    struct fixture *f = *state;
    struct commit_journal_reader r;

    assert_true(append(f, 1, BYTES("the value of epoch 7")));
    assert_true(append(f, 2, BYTES("")));
    assert_true(commit_journal_reader_init(&r, stored_file_bytes(&f->file)));
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_ACCEPTOR);
    assert_true(bytes_equal_text(r.acceptor.accepted, "the value of epoch 7"));
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_ACCEPTOR);
    assert_int_equal(r.acceptor.accepted.size, 0);
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_END);

    commit_journal_add_decided(&f->journal, BYTES("the value of epoch 7"));
    commit_journal_add_decided(&f->journal, BYTES("the value of epoch 8"));
    assert_true(append(f, 3, BYTES("")));
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_DECIDED);
    assert_true(bytes_equal_text(r.value, "the value of epoch 7"));
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_DECIDED);
    assert_true(bytes_equal_text(r.value, "the value of epoch 8"));
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_ACCEPTOR);
    assert_int_equal(r.acceptor.promised.round, 3);
    assert_int_equal(r.acceptor.promised.leader, 2);
    assert_int_equal(r.acceptor.keeper, 3);
    assert_int_equal(r.acceptor.keeper_epoch, 4);
    assert_int_equal(commit_journal_read(&r), COMMIT_JOURNAL_END);
    commit_journal_reader_close(&r);
}

TEST(file_without_the_header_is_a_snapshot_alone)
{
    assert_read(BYTES("state"), 0, COMMIT_JOURNAL_END);
}

FIXTURE_TEST(every_truncation_is_noticed)
{
    const size_t snapshot_end = 15 + 28 + 4 + 5;
    const size_t entry_bytes = 28 + 33 + 16 + LONG_VALUE_BYTES;
    struct fixture *f = *state;

    append_three_long_entries(f);
    for (size_t size = 0; size < f->file.size; size++) {
        struct bytes file = bytes_of(f->file.data, size);
        struct commit_journal_reader r;
        uint64_t whole = 0;

        while (whole < 3 && (2 * whole + 1) * SECTOR + entry_bytes <= size) {
            whole++;
        }
        if (size >= snapshot_end) {
            assert_read(file, whole, COMMIT_JOURNAL_DAMAGED);
            continue;
        }
        /* A part of the header is returned as a snapshot, which is not valid JSON. */
        assert_int_equal(commit_journal_reader_init(&r, file), size < 15);
        commit_journal_reader_close(&r);
    }
}

FIXTURE_TEST(torn_last_entry_is_ignored_wherever_it_tears)
{
    struct fixture *f = *state;
    uint8_t whole[2 * SECTOR];
    uint8_t *last;

    append_three_long_entries(f);
    last = f->file.data + (size_t)5 * SECTOR;
    memcpy(whole, last, sizeof(whole));
    for (size_t tear = 1; tear < LONG_VALUE_BYTES; tear++) {
        memset(last + tear, 0, sizeof(whole) - tear);
        assert_read(stored_file_bytes(&f->file), 2, COMMIT_JOURNAL_END);
        memcpy(last, whole, sizeof(whole));
        memset(last, 0, tear);
        assert_read(stored_file_bytes(&f->file), 2, COMMIT_JOURNAL_END);
        memcpy(last, whole, sizeof(whole));
    }
    assert_read(stored_file_bytes(&f->file), 3, COMMIT_JOURNAL_END);
}

FIXTURE_TEST(any_wrong_byte_before_a_later_entry_is_damage)
{
    struct fixture *f = *state;
    uint8_t *second;

    append_three_long_entries(f);
    second = f->file.data + (size_t)3 * SECTOR;
    for (size_t at = 0; at < LONG_VALUE_BYTES; at++) {
        second[at] ^= 0x10;
        assert_read(stored_file_bytes(&f->file), 1, COMMIT_JOURNAL_DAMAGED);
        second[at] ^= 0x10;
    }
    /* The later entry proves that the second one was synced, even if it is torn itself. */
    memset(second, 0, (size_t)2 * SECTOR);
    memset(f->file.data + (size_t)6 * SECTOR, 0, SECTOR);
    assert_read(stored_file_bytes(&f->file), 1, COMMIT_JOURNAL_DAMAGED);
}

FIXTURE_TEST(any_wrong_byte_in_the_snapshot_rejects_the_file)
{
    struct fixture *f = *state;
    struct commit_journal_reader r;

    for (size_t at = 15; at < 15 + 28 + 4 + 5; at++) {
        f->file.data[at] ^= 1;
        assert_false(commit_journal_reader_init(&r, stored_file_bytes(&f->file)));
        commit_journal_reader_close(&r);
        f->file.data[at] ^= 1;
    }
}

FIXTURE_TEST(entries_of_an_earlier_file_are_neither_read_nor_damage)
{
    struct fixture *f = *state;
    uint8_t stale[ROOM_BYTES];

    append_three_long_entries(f);
    memcpy(stale, f->file.data + SECTOR, sizeof(stale));
    begin_file(f, FILE_ID + 1);
    memcpy(f->file.data + SECTOR, stale, sizeof(stale));
    assert_read(stored_file_bytes(&f->file), 0, COMMIT_JOURNAL_END);
    assert_true(append(f, 9, BYTES("")));
    assert_read(stored_file_bytes(&f->file), 9, COMMIT_JOURNAL_END);
}

FIXTURE_TEST(entry_that_is_repeated_in_the_wrong_place_is_not_read)
{
    struct fixture *f = *state;

    assert_true(append(f, 1, BYTES("")));
    assert_true(append(f, 2, BYTES("")));
    memcpy(f->file.data + (size_t)3 * SECTOR, f->file.data + SECTOR, SECTOR);
    assert_read(stored_file_bytes(&f->file), 2, COMMIT_JOURNAL_END);
}

FIXTURE_TEST(full_file_needs_a_snapshot)
{
    struct fixture *f = *state;

    for (uint64_t round = 1; round <= ROOM_BYTES / SECTOR; round++) {
        assert_true(append(f, round, BYTES("value")));
    }
    assert_false(append(f, 99, BYTES("value")));
    assert_read(stored_file_bytes(&f->file), ROOM_BYTES / SECTOR, COMMIT_JOURNAL_END);
}

FIXTURE_TEST(decisions_that_wait_for_a_hanging_disk_need_bounded_memory)
{
    struct fixture *f = *state;

    for (int i = 0; i < 10000; i++) {
        commit_journal_add_decided(&f->journal, BYTES("value"));
    }
    assert_true(f->journal.output.capacity <= (size_t)4 * ROOM_BYTES);
    assert_false(append(f, 1, BYTES("")));
}

/* --- deltas --- */

/* Checks the round trip and every truncation, and returns the size of the delta. */
static size_t check_delta(struct bytes base, struct bytes text)
{
    size_t capacity = text.size + COMMIT_DELTA_OVERHEAD_BYTES;
    struct writer delta = writer_of(xmalloc(capacity), capacity);
    uint8_t *decoded = xmalloc(text.size);

    commit_delta_encode(base, text, &delta);
    assert_false(delta.failed);
    for (size_t size = 0; size <= delta.size; size++) {
        struct reader r = reader_of(bytes_of(delta.data, size));
        struct writer w = writer_of(decoded, text.size);

        assert_int_equal(commit_delta_decode(base, &r, &w), size == delta.size);
    }
    assert_true(bytes_equal(bytes_of(decoded, text.size), text));
    free(decoded);
    free(delta.data);
    return delta.size;
}

TEST(delta_restores_randomly_edited_texts)
{
    uint8_t base[200];
    uint8_t text[200];
    struct prng prng;

    prng_init(&prng, 1);
    for (int run = 0; run < 200; run++) {
        size_t shift = (size_t)prng_below(&prng, sizeof(base));

        for (size_t i = 0; i < sizeof(base); i++) {
            base[i] = (uint8_t)prng_below(&prng, 1 + (uint64_t)run % 4);
        }
        for (size_t i = 0; i < sizeof(text); i++) {
            text[i] = prng_below(&prng, 30) == 0 ? 9 : base[(i + shift) % sizeof(base)];
        }
        (void)check_delta(bytes_of(base, (size_t)prng_below(&prng, sizeof(base) + 1)),
                bytes_of(text, (size_t)prng_below(&prng, sizeof(text) + 1)));
    }
}

static struct bytes list_stages_except(char *text, size_t capacity, int except)
{
    size_t size = 0;

    for (int i = 0; i < CONTROL_STAGES_MAX; i++) {
        if (i != except) {
            size += (size_t)snprintf(text + size, capacity - size,
                    "\"nightly-export-%d\":\"waiting for a sink of stage nightly-export-%d, "
                    "because all of its sinks have ended\",",
                    i, i);
        }
    }
    return bytes_of(text, size);
}

TEST(delta_between_long_lists_of_similar_stages_is_short)
{
    static char base[40000];
    static char text[40000];

    for (int except = 1; except < CONTROL_STAGES_MAX; except += 51) {
        assert_in_range(check_delta(list_stages_except(base, sizeof(base), except),
                                list_stages_except(text, sizeof(text), except / 2)),
                1, SECTOR);
    }
}

TEST(delta_that_copies_beyond_its_base_is_malformed)
{
    struct reader r = reader_of(BYTES("\4\0\0\0\0\0\0\0\1\0\0\0\4\0\0\0"));
    uint8_t text[4];
    struct writer w = writer_of(text, sizeof(text));

    assert_false(commit_delta_decode(BYTES("base"), &r, &w));
}
