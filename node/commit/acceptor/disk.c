#include "node/commit/acceptor/disk.h"

#include <assert.h>
#include <string.h>

#include "base/deadline.h"
#include "base/hash.h"
#include "node/commit/acceptor/disk_speed.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/state/action_queue.h"

enum {
    STORE_RETRY_MS = 1000,
    /* How long a decision may wait for a write that it can share. */
    DEFER_MS = 100,
};

static_assert((int)COMMIT_TEXT_BYTES <= (int)COMMIT_JOURNAL_VALUE_BYTES, "every value fits");

static bool encode_entry(struct commit *c, struct commit_write *write)
{
    const char *accepted = c->acceptor.accepted.text;
    const struct commit_journal_acceptor acceptor = {.promised = c->acceptor.promised,
            .keeper = c->decided.keeper,
            .keeper_epoch = c->decided.keeper_epoch,
            .accepted = bytes_text(accepted == NULL ? "" : accepted)};

    return commit_journal_append(&c->disk.journal, &acceptor, write);
}

static bool encode_snapshot(struct commit *c, struct commit_write *write)
{
    const uint64_t parts[] = {c->options.seed, c->options.generation, c->disk.journal.file_id};
    size_t room_bytes = c->options.journal_room_bytes;

    if (!commit_messenger_encode_state(c)) {
        return false;
    }
    *write = commit_journal_snapshot(&c->disk.journal, hash_words(parts, 3) | 1,
            bytes_text(c->text), room_bytes != 0 ? room_bytes : COMMIT_JOURNAL_ROOM_BYTES);
    c->disk.has_journal = true;
    return true;
}

static bool is_writing(const struct commit *c)
{
    return c->disk.writing_version > c->disk.stored_version;
}

static void fail_write(struct commit *c, uint64_t now_ms, const char *error)
{
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_STORE_FAILED, .text = error});
    c->disk.writing_version = c->disk.stored_version;
    c->disk.is_failing = true;
    c->disk.retry_ms = now_ms + STORE_RETRY_MS;
}

void commit_disk_begin_write(struct commit *c, uint64_t now_ms)
{
    struct commit_write write;

    if (is_writing(c) || commit_is_durable(c) || now_ms < c->disk.retry_ms) {
        return;
    }
    if (!encode_entry(c, &write) && !encode_snapshot(c, &write)) {
        fail_write(c, now_ms,
                "the placements of all stages and the names of their sources "
                "exceed the limit of 1 MiB");
        return;
    }
    c->disk.writing_version = c->disk.changed_version;
    c->disk.deferred_ms = DEADLINE_NEVER;
    c->disk.lacks_deferred_value = false;
    commit_disk_speed_on_write_begun(c, now_ms);
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_STORE, .write = write});
}

void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms)
{
    c->disk.changed_version++;
    commit_disk_begin_write(c, now_ms);
}

void commit_disk_store_snapshot(struct commit *c, uint64_t now_ms)
{
    commit_journal_abandon_file(&c->disk.journal);
    commit_disk_mark_dirty(c, now_ms);
}

/* Returns whether the same nodes decide the epoch after this value. A cut never changes the
 * roster. */
static bool keeps_deciders(const struct commit *c, const struct epoch_value *value)
{
    return value->has_cut && c->decided.roster.history != 0 && value->keeper == c->decided.keeper;
}

void commit_disk_add_decision(struct commit *c, uint64_t now_ms, const struct epoch_value *value)
{
    const struct epoch_message msg = {EPOCH_ACCEPT, .accept = *value};
    const char *accepted = c->acceptor.accepted.text;

    if (epoch_message_write(&msg, c->text, COMMIT_TEXT_BYTES) != 0) {
        commit_journal_abandon_file(&c->disk.journal);
        c->disk.changed_version++;
        return;
    }
    commit_journal_add_decided(&c->disk.journal, bytes_text(c->text));
    if (!keeps_deciders(c, value)) {
        c->disk.changed_version++;
        return;
    }
    c->disk.deferred_ms = deadline_earlier(c->disk.deferred_ms, now_ms + DEFER_MS);
    c->disk.lacks_deferred_value |= accepted == NULL || strcmp(accepted, c->text) != 0;
}

void commit_disk_prepare_for_written(struct commit *c, uint64_t now_ms)
{
    if (c->local_cut.has_sinks && c->disk.lacks_deferred_value) {
        commit_disk_mark_dirty(c, now_ms);
    }
}

void commit_disk_answer_when_stored(struct commit *c, uint64_t to, enum epoch_kind answer)
{
    assert(!commit_is_durable(c));
    assert(answer == EPOCH_PROMISE || answer == EPOCH_WRITTEN || answer == EPOCH_ACCEPTED);
    /* An earlier answer is dropped even if its write is running. It would be built from the current
     * state, which that write may not contain. */
    c->disk.answer = (struct commit_answer){to, answer, c->disk.changed_version};
}

struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error)
{
    const struct commit_answer none = {.to = 0};
    const struct commit_answer answer = c->disk.answer;

    assert(is_writing(c));
    commit_disk_speed_on_write_ended(c, now_ms);
    if (error != NULL) {
        commit_journal_abandon_file(&c->disk.journal);
        fail_write(c, now_ms, error);
        return none;
    }
    c->disk.is_failing = false;
    c->disk.stored_version = c->disk.writing_version;
    if (answer.version > c->disk.stored_version) {
        return none;
    }
    c->disk.answer = none;
    return answer;
}

void commit_disk_tick(struct commit *c, uint64_t now_ms)
{
    if (now_ms >= c->disk.deferred_ms) {
        c->disk.changed_version++;
    }
    commit_disk_begin_write(c, now_ms);
    if (is_writing(c) && now_ms >= c->disk_speed.begun_ms + commit_disk_speed_patience_ms(c)) {
        c->disk.is_failing = true;
    }
}

uint64_t commit_disk_deadline_ms(const struct commit *c)
{
    if (is_writing(c)) {
        return c->disk.is_failing ? DEADLINE_NEVER
                                  : c->disk_speed.begun_ms + commit_disk_speed_patience_ms(c);
    }
    return commit_is_durable(c) ? c->disk.deferred_ms : c->disk.retry_ms;
}
