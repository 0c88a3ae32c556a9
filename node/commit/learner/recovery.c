#include "node/commit/learner/recovery.h"

#include "node/commit/state/history.h"
#include "node/commit/state/kept_value.h"

static bool restore_acceptor(struct commit *c, const struct commit_journal_acceptor *acceptor)
{
    c->acceptor.promised = acceptor->promised;
    c->decided.keeper = acceptor->keeper;
    c->decided.keeper_epoch = acceptor->keeper_epoch;
    commit_kept_value_clear(&c->acceptor.accepted);
    return acceptor->accepted.size == 0 ||
           commit_kept_value_parse(&c->acceptor.accepted, acceptor->accepted);
}

/* No program is attached yet and no term has begun, so nothing has to react to the changes. */
static bool restore_snapshot(struct commit *c, struct control_memory *memory, struct bytes text)
{
    struct epoch_message msg;
    const struct epoch_state *state = &msg.state;
    struct commit_journal_acceptor acceptor;
    struct commit_changes changes;
    bool is_loaded;

    if (!epoch_message_read(memory, text, &msg) || msg.kind != EPOCH_STATE) {
        return false;
    }
    is_loaded = commit_decided_load(&c->decided, state, &changes);
    commit_changes_close(&changes);
    commit_self(c)->epochs.disk = state->disk;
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

bool commit_recovery_restore(struct commit *c, struct bytes file)
{
    struct commit_journal_reader reader;
    struct control_memory memory;
    bool ok;

    control_memory_init(&memory);
    ok = commit_journal_reader_init(&reader, file) &&
         restore_snapshot(c, &memory, reader.snapshot) && restore_entries(c, &memory, &reader);
    c->disk.has_journal = reader.file_bytes != 0;
    c->startup.may_be_stale =
            c->decided.placements_count > 0 || c->decided.partitions.changed_epoch != 0;
    commit_self(c)->epochs.history = c->decided.roster.history;
    commit_journal_reader_close(&reader);
    control_memory_close(&memory);
    return ok;
}
