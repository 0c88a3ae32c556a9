/* The file `commits`. The input is used in three ways:
 *
 *   - as the whole file, which a node either recovers or rejects;
 *   - as a delta;
 *   - as lines, of which the first is a snapshot and the others are values. A line that begins with
 *     'D' is decided, and any other line is accepted. The journal must return them unchanged, and a
 *     node must recover or reject them too. This gets past the checksums. */
#include "commit/acceptor/messenger.h"
#include "commit/commit.h"
#include "commit/tables/delta.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/commit/stored_file.h"

static void recover(struct bytes file)
{
    const struct commit_options options = {
            .id = 1, .generation = 1, .voters_max = 1, .has_disk = true, .stored = file};
    const struct shuffle_members members = {.count = 0};
    struct commit *c = xmalloc(sizeof(*c));
    struct commit_action action;

    if (commit_init(c, &options, &members, NULL) == 0) {
        assert(!commit_next(c, &action));
        assert(!c->startup.has_lost_entries || c->decided.roster.history != 0);
        commit_partition_table_check(&c->decided.partitions);
        (void)commit_messenger_encode_state(c);
    }
    commit_close(c);
    free(c);
}

static void decode_delta(struct bytes input)
{
    struct reader r = reader_of(input);
    uint8_t text[4096];
    struct writer w = writer_of(text, sizeof(text));

    (void)commit_delta_decode(input, &r, &w);
}

static bool is_decided(struct bytes line)
{
    return line.size > 1 && line.data[0] == 'D';
}

static struct bytes take_line(struct bytes *lines)
{
    size_t size = 0;
    struct bytes line;

    while (size < lines->size && lines->data[size] != '\n') {
        size++;
    }
    line = bytes_of(lines->data, size);
    *lines = bytes_skip(*lines, MIN(size + 1, lines->size));
    return line;
}

/* Returns the number of values that the file contains. */
static size_t write_lines(struct bytes lines, struct stored_file *file)
{
    struct commit_journal journal = {.offset = 0};
    struct commit_write write = commit_journal_snapshot(&journal, 1, take_line(&lines), 8192);
    size_t stored = 0;

    stored_file_write(file, &write);
    for (size_t count = 1; lines.size > 0; count++) {
        struct bytes line = take_line(&lines);

        if (is_decided(line)) {
            commit_journal_add_decided(&journal, bytes_skip(line, 1));
        } else if (commit_journal_append(
                           &journal, &(struct commit_journal_acceptor){.accepted = line}, &write)) {
            stored_file_write(file, &write);
            stored = count;
        }
    }
    commit_journal_close(&journal);
    return stored;
}

static void read_lines(struct bytes file, struct bytes lines, size_t count)
{
    struct commit_journal_reader r;

    assert(commit_journal_reader_init(&r, file));
    assert(bytes_equal(r.snapshot, take_line(&lines)));
    for (size_t i = 0; i < count; i++) {
        struct bytes line = take_line(&lines);
        enum commit_journal_item item = commit_journal_read(&r);

        assert(is_decided(line) ? item == COMMIT_JOURNAL_DECIDED &&
                                          bytes_equal(r.value, bytes_skip(line, 1))
                                : item == COMMIT_JOURNAL_ACCEPTOR &&
                                          bytes_equal(r.acceptor.accepted, line));
    }
    assert(commit_journal_read(&r) == COMMIT_JOURNAL_END);
    commit_journal_reader_close(&r);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, MIN(size, COMMIT_JOURNAL_VALUE_BYTES));
    struct stored_file file = {.data = NULL};
    size_t count = write_lines(input, &file);

    recover(input);
    decode_delta(input);
    read_lines(stored_file_bytes(&file), input, count);
    recover(stored_file_bytes(&file));
    stored_file_remove(&file);
    return 0;
}
