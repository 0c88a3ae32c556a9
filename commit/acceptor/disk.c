#include "commit/acceptor/disk.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/deadline.h"
#include "base/hash.h"
#include "base/xmalloc.h"
#include "commit/acceptor/messenger.h"
#include "commit/state/action_queue.h"
#include "commit/state/history.h"

enum {
    STORE_RETRY_MS = 1000,
    /* How long a decision may wait for a write that it can share. */
    DEFER_MS = 100,
    /* The pause between the writes with which an idle node measures its slow disk. */
    MEASURE_MS = 10000,
    PATIENCE_MS = 2000,
    SLOW_PATIENCE_MS = 30000,
};

static_assert((int)COMMIT_TEXT_BYTES <= (int)COMMIT_JOURNAL_VALUE_BYTES, "every value fits");

/* --- a slow disk --- */

/* Returns the time at which the running write makes a fast disk slow, or DEADLINE_NEVER. */
static uint64_t slow_at_ms(const struct commit_disk_speed *speed)
{
    if (speed->is_slow || speed->begun_ms == DEADLINE_NEVER) {
        return DEADLINE_NEVER;
    }
    assert(speed->latest_ms < COMMIT_DISK_SLOW_MS);
    return speed->begun_ms + COMMIT_DISK_SLOW_MS - speed->latest_ms;
}

/* Returns when the state is written, even if it is unchanged, to measure a slow disk. */
static uint64_t measure_at_ms(const struct commit *c)
{
    return c->disk_speed.is_slow && commit_is_durable(c) ? c->disk_speed.ended_ms + MEASURE_MS
                                                         : DEADLINE_NEVER;
}

static void check_running_write(struct commit_disk_speed *speed, uint64_t now_ms)
{
    if (now_ms >= slow_at_ms(speed)) {
        speed->is_slow = true;
        speed->recovery_ms = now_ms + COMMIT_DISK_RECOVERY_MS;
    }
}

/* Returns when the running write is so late that the disk is considered to be failing. A disk that
 * suddenly hangs must not hold up other stages, so that is soon unless the disk has already shown
 * that it completes slow writes. */
static uint64_t overdue_at_ms(const struct commit_disk_speed *speed)
{
    return speed->begun_ms + (speed->was_slow ? SLOW_PATIENCE_MS : PATIENCE_MS);
}

static void end_timing(struct commit *c, uint64_t now_ms)
{
    struct commit_disk_speed *speed = &c->disk_speed;

    assert(speed->begun_ms <= now_ms);
    check_running_write(speed, now_ms);
    speed->latest_ms = now_ms - speed->begun_ms;
    speed->begun_ms = DEADLINE_NEVER;
    speed->ended_ms = now_ms;
    speed->writes++;
    speed->total_ms += speed->latest_ms;
    if (speed->latest_ms >= COMMIT_DISK_FAST_MS) {
        speed->recovery_ms = now_ms + COMMIT_DISK_RECOVERY_MS;
    } else if (now_ms >= speed->recovery_ms) {
        speed->is_slow = false;
    }
}

/* --- writing --- */

static bool encode_entry(struct commit *c, struct commit_write *write)
{
    const char *accepted = c->acceptor.accepted.text;
    const struct commit_journal_acceptor acceptor = {.promised = c->acceptor.promised,
            .keeper = c->decided.keeper,
            .keeper_epoch = c->decided.keeper_epoch,
            .accepted = bytes_text(accepted == NULL ? "" : accepted)};

    return commit_journal_append(&c->disk.journal, &acceptor, write);
}

struct writer commit_disk_encode_snapshot(struct commit *c)
{
    struct writer w = {.data = NULL};

    if (!commit_messenger_encode_state(c)) {
        return w;
    }
    w.size = strlen(c->text);
    w.capacity = w.size + 1;
    w.data = xmemdup(c->text, w.capacity);
    if (c->decided.archive.count > 0) {
        writer_u8(&w, '\0');
        (void)commit_archive_list(&c->decided.archive, bytes_of(NULL, 0), SIZE_MAX, &w);
    }
    return w;
}

struct bytes commit_disk_state_in(struct bytes snapshot)
{
    struct bytes rest = snapshot;
    struct bytes text = bytes_cut(&rest, '\0');

    return text.size > 0 ? text : snapshot;
}

static bool encode_snapshot(struct commit *c, struct commit_write *write)
{
    const uint64_t parts[] = {c->options.seed, c->options.generation, c->disk.journal.file_id};
    size_t room_bytes = c->options.journal_room_bytes;
    struct writer snapshot = commit_disk_encode_snapshot(c);

    if (snapshot.data == NULL) {
        return false;
    }
    *write = commit_journal_snapshot(&c->disk.journal, hash_words(parts, 3) | 1,
            writer_bytes(&snapshot), room_bytes != 0 ? room_bytes : COMMIT_JOURNAL_ROOM_BYTES);
    free(snapshot.data);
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
    /* Every write that is synced is timed, whether or not it succeeds. */
    assert(c->disk_speed.begun_ms == DEADLINE_NEVER);
    c->disk_speed.begun_ms = now_ms;
    c->disk_speed.was_slow = c->disk_speed.is_slow;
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
    const char *accepted = c->acceptor.accepted.text;

    if (!commit_messenger_encode(c, &(struct epoch_message){EPOCH_ACCEPT, .accept = *value})) {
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
    end_timing(c, now_ms);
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
    if (is_writing(c) && now_ms >= overdue_at_ms(&c->disk_speed)) {
        c->disk.is_failing = true;
    }
    check_running_write(&c->disk_speed, now_ms);
    if (now_ms >= measure_at_ms(c)) {
        commit_disk_mark_dirty(c, now_ms);
    }
}

static uint64_t write_deadline_ms(const struct commit *c)
{
    if (is_writing(c)) {
        return c->disk.is_failing ? DEADLINE_NEVER : overdue_at_ms(&c->disk_speed);
    }
    return commit_is_durable(c) ? c->disk.deferred_ms : c->disk.retry_ms;
}

uint64_t commit_disk_deadline_ms(const struct commit *c)
{
    return deadline_earlier(
            write_deadline_ms(c), deadline_earlier(slow_at_ms(&c->disk_speed), measure_at_ms(c)));
}

/* --- recovery after a restart --- */

static bool restore_acceptor(struct commit *c, const struct commit_journal_acceptor *acceptor)
{
    c->acceptor.promised = acceptor->promised;
    c->decided.keeper = acceptor->keeper;
    c->decided.keeper_epoch = acceptor->keeper_epoch;
    commit_value_clear(&c->acceptor.accepted);
    return acceptor->accepted.size == 0 ||
           commit_value_parse(&c->acceptor.accepted, acceptor->accepted);
}

/* No program is attached yet and no term has begun, so nothing has to react to the changes. */
static bool restore_snapshot(struct commit *c, struct control_memory *memory, struct bytes snapshot)
{
    struct bytes text = commit_disk_state_in(snapshot);
    struct epoch_message msg;
    const struct epoch_state *state = &msg.state;
    struct commit_journal_acceptor acceptor;
    struct commit_changes changes;
    bool is_loaded;

    if (!epoch_message_read(memory, text, &msg) || msg.kind != EPOCH_STATE ||
            (text.size < snapshot.size && !commit_archive_receive(&c->decided.archive,
                                                  bytes_skip(snapshot, text.size + 1)))) {
        return false;
    }
    is_loaded = commit_decided_load(&c->decided, state, &changes);
    commit_changes_close(&changes);
    commit_self(c)->epochs->disk = state->disk;
    acceptor = (struct commit_journal_acceptor){.promised = state->promised,
            .keeper = state->keeper,
            .keeper_epoch = state->keeper_epoch != 0 ? state->keeper_epoch : state->epoch,
            .accepted = state->accepted};
    return is_loaded && restore_acceptor(c, &acceptor);
}

static bool restore_decided(struct commit *c, struct control_memory *memory, struct bytes text)
{
    struct epoch_message msg;
    struct commit_changes changes;

    if (!epoch_message_read(memory, text, &msg) || msg.kind != EPOCH_ACCEPT ||
            msg.accept.epoch == 0 || msg.accept.epoch != commit_head(c) + 1) {
        return false;
    }
    commit_decided_apply(&c->decided, &msg.accept, &changes);
    commit_changes_close(&changes);
    return true;
}

static bool restore_entries(
        struct commit *c, struct control_memory *memory, struct commit_journal_reader *reader)
{
    bool ok = true;

    while (ok) {
        switch (commit_journal_read(reader)) {
        case COMMIT_JOURNAL_DECIDED:
            ok = restore_decided(c, memory, reader->value);
            break;
        case COMMIT_JOURNAL_ACCEPTOR:
            ok = restore_acceptor(c, &reader->acceptor);
            break;
        case COMMIT_JOURNAL_END:
            return true;
        case COMMIT_JOURNAL_DAMAGED:
            c->startup.has_lost_entries = true;
            commit_history_renew_disk_id(c);
            return c->decided.roster.history != 0;
        case COMMIT_JOURNAL_MALFORMED:
            return false;
        }
    }
    return false;
}

bool commit_disk_restore(struct commit *c, struct bytes file)
{
    struct commit_journal_reader reader;
    struct control_memory memory = {.lists_count = 0};
    bool ok;

    ok = commit_journal_reader_init(&reader, file) &&
         restore_snapshot(c, &memory, reader.snapshot) && restore_entries(c, &memory, &reader);
    c->startup.may_be_stale =
            c->decided.placements_count > 0 || c->decided.partitions.changed_epoch != 0;
    commit_self(c)->epochs->history = c->decided.roster.history;
    commit_journal_reader_close(&reader);
    control_memory_close(&memory);
    return ok;
}
