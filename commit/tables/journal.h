/* Write-ahead log: the encoding of the file `commits`. It is called the journal, to tell it from
 * the log of epochs (log.h). docs/internals/storage.md, "The file commits", specifies the bytes.
 *
 *   ┌────────┬──────────┬─────────┬─────────┬───────┐
 *   │ header │ snapshot │ entry 1 │ entry 2 │ zeros │
 *   └────────┴──────────┴─────────┴─────────┴───────┘
 *
 * The snapshot is a STATE message, followed by any archive of names. An entry contains the values
 * that were decided since the previous write, and the whole state of the acceptor. A file gets its
 * final size before it gets its name, so an entry needs only one sync and no change of metadata.
 * When the file is full, a new file with a new snapshot replaces it.
 *
 * Recovery relies on one rule: an entry is written only after the previous one was synced, and
 * never after a write has failed. An invalid entry is therefore a torn write, on which no answer
 * has relied, unless a later entry was begun. In that case the file is damaged. Each entry starts
 * a new sector, so a torn write cannot harm earlier ones, and contains the file's random id, so
 * the remains of another file are never taken for an entry.
 *
 * The reader also accepts a file without the header, which is a STATE message alone. Releases up to
 * 0.4 store nothing else, and releases up to 0.15 leave one, with a checksum, when they stop.
 *
 * This is a core. It encodes and decodes bytes, and treats states and values as opaque texts. */
#pragma once

#include "base/reader.h"
#include "commit/wire/epoch_message.h"

enum {
    COMMIT_JOURNAL_SECTOR_BYTES = 512,
    /* The minimum room for entries in a new file. A large snapshot gets four times its size. */
    COMMIT_JOURNAL_ROOM_BYTES = 256 * 1024,
    /* The size limit of a value. */
    COMMIT_JOURNAL_VALUE_BYTES = 1 << 20,
};

/* A write to the file, which must be synced. If `offset` is 0, a new file of `file_bytes` replaces
 * the file atomically; it consists of `data` and zeros. Otherwise `data` is an entry, which
 * overwrites whole sectors at `offset`. */
struct commit_write {
    struct bytes data;
    size_t offset;
    size_t file_bytes;
};

/* What can change in a node's state without a decision. */
struct commit_journal_acceptor {
    struct epoch_term promised;
    uint64_t keeper;
    uint64_t keeper_epoch;
    /* The accepted value, which is empty if there is none. */
    struct bytes accepted;
};

/* --- writing --- */

/* A zeroed struct has no file to append to. */
struct commit_journal {
    uint64_t file_id;
    size_t file_bytes;
    /* The number and the offset of the next entry. The offset is 0 if a snapshot must come next. */
    uint64_t sequence;
    size_t offset;
    /* The next entry as far as it is known, or the latest write. */
    struct writer output;
    bool has_begun_entry;
    /* The latest value in this file, which is the base of the next value's delta. */
    struct writer base;
};

void commit_journal_close(struct commit_journal *j);

/* Returns the write that begins a new file. `file_id` must be random. The bytes of a write are
 * valid until the next call with `j`. */
struct commit_write commit_journal_snapshot(
        struct commit_journal *j, uint64_t file_id, struct bytes state, size_t room_bytes);

/* Adds a decided value to the next entry. */
void commit_journal_add_decided(struct commit_journal *j, struct bytes value);

/* Completes the next entry. Returns false if a snapshot must be written instead. */
bool commit_journal_append(struct commit_journal *j, const struct commit_journal_acceptor *acceptor,
        struct commit_write *write);

/* Requires that the next write is a snapshot, because a write has failed or because the state has
 * changed in a way that an entry cannot express. */
void commit_journal_abandon_file(struct commit_journal *j);

/* --- reading --- */

enum commit_journal_item {
    /* `value` was decided. */
    COMMIT_JOURNAL_DECIDED,
    /* `acceptor` is the acceptor's new state. This is the last item of each entry. */
    COMMIT_JOURNAL_ACCEPTOR,
    /* All entries that were synced have been read. */
    COMMIT_JOURNAL_END,
    /* The items so far are valid, but entries that were synced may be missing after them. */
    COMMIT_JOURNAL_DAMAGED,
    /* An entry has a valid checksum, but no node can have written it. */
    COMMIT_JOURNAL_MALFORMED,
};

struct commit_journal_reader {
    /* The results, which are valid until the next call. */
    struct bytes snapshot;
    struct bytes value;
    struct commit_journal_acceptor acceptor;

    struct bytes file;
    /* The size that the header states, or 0 if the file has no header. */
    size_t file_bytes;
    uint64_t file_id;
    /* The number and the offset of the next entry. */
    uint64_t sequence;
    size_t offset;
    /* The rest of the current entry. */
    struct reader entry;
    /* Two buffers, which take turns in holding `value`. */
    uint8_t *buffers[2];
};

/* Borrows `file` and sets `snapshot`. Returns false if the header or the snapshot is damaged. The
 * reader must be closed in either case. */
bool commit_journal_reader_init(struct commit_journal_reader *r, struct bytes file);
void commit_journal_reader_close(struct commit_journal_reader *r);

/* Reads the next item. After COMMIT_JOURNAL_END, it can be called again to read entries that have
 * been appended since. */
enum commit_journal_item commit_journal_read(struct commit_journal_reader *r);
