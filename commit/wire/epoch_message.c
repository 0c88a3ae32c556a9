#include "commit/wire/epoch_message.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/macros.h"
#include "shuffle/control/codec.h"

/* --- fields --- */

/* The steps in which a field appears, if it is not in all steps that share its table. */
enum {
    IN_PREPARE = 1 << EPOCH_PREPARE_CUT,
    IN_ACCEPT_AND_DECIDED = 1 << EPOCH_ACCEPT | 1 << EPOCH_DECIDED,
    IN_CANCEL = 1 << EPOCH_CANCEL,
    IN_REFUSE = 1 << EPOCH_REFUSE,
    /* These bits belong to no step, and stand for the forms of a state or a value. Each form lacks
     * a field that another requires, so that a release which does not know it rejects the message
     * or the stored file, instead of misreading it. */
    IN_WHOLE_STATE = OPTIONAL >> 1,
    IN_ABRIDGED_STATE = OPTIONAL >> 2,
    IN_STATE_WITH_ARCHIVE = OPTIONAL >> 3,
    IN_VALUE_WITHOUT_ARCHIVING = OPTIONAL >> 4,
};

/* A value or a state is always the first member of its message, so one table serves all steps that
 * carry it. */
#define AT(member) offsetof(struct epoch_message, member)
#define V(member) AT(accept.member)
#define S(member) AT(state.member)

static_assert(V(term) == AT(prepare_cut.value) && V(term) == AT(cancel), "same place");
static_assert(S(is_abridged) == AT(refuse.state), "same place");

static const struct field STEP_FIELD = {"step", STEP, AT(kind), 0, 0};

static const struct field ELECT_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, AT(elect.term.round), 0, 0},
        {"by", DIGITS, AT(elect.term.leader), 0, 0},
        {"epoch", DIGITS, AT(elect.epoch), 0, 0},
        {"history", DIGITS, AT(elect.history), 0, OPTIONAL},
};

static const struct field VALUE_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, V(term.round), 0, 0},
        {"by", DIGITS, V(term.leader), 0, 0},
        {"epoch", DIGITS, V(epoch), 0, 0},
        {"leader", DIGITS, V(proposer), 0, 0},
        {"generation", DIGITS, V(generation), 0, 0},
        {"attempt", DIGITS, V(attempt), 0, 0},
        {"cut", BOOLEAN, V(has_cut), 0, IN_VALUE_WITHOUT_ARCHIVING},
        {"archives", BOOLEAN, V(archives_names), 0, OPTIONAL},
        {"extends", BOOLEAN, V(extends_archive), 0, OPTIONAL},
        {"keeper", DIGITS, V(keeper), 0, 0},
        {"place", PLACES, V(placements), V(placements_count), 0},
        {"members", ASCENDING_IDS, AT(prepare_cut.members), AT(prepare_cut.members_count),
                IN_PREPARE},
        {"wait_ms", NUMBER, AT(prepare_cut.sink_timeout_ms), 0, IN_PREPARE | OPTIONAL},
        {"aside", DIGITS, AT(prepare_cut.aside_checksum), 0, IN_PREPARE | OPTIONAL},
        {"absent", ASCENDING_IDS, AT(prepare_cut.absent), AT(prepare_cut.absent_count),
                IN_PREPARE | OPTIONAL},
        {"without", REASONS, V(skipped_stages), V(skipped_stages_count), OPTIONAL},
        {"codes", CODES, V(skipped_stages), V(skipped_stages_count), OPTIONAL},
        {"only", STAGES, V(only_stages), V(only_stages_count), OPTIONAL},
        {"names", NAMES, V(names), V(names_count), IN_ACCEPT_AND_DECIDED | OPTIONAL},
        {"partitions", PARTITIONS, V(partitions), V(partitions_count),
                IN_ACCEPT_AND_DECIDED | OPTIONAL},
        {"reason", EMPTY_TEXT, 0, 0, IN_CANCEL},
        {"history", DIGITS, V(roster.history), 0, OPTIONAL},
        {"former", DIGITS, V(roster.former_history), 0, OPTIONAL},
        {"roster_epoch", DIGITS, V(roster.epoch), 0, OPTIONAL},
        {"voters", VOTERS, V(roster.voters), V(roster.voters_count), OPTIONAL},
        {"leaving", LEAVING, V(roster.leaving), V(roster.leaving_count), OPTIONAL},
};

static const struct field STATE_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, S(promised.round), 0, 0},
        {"by", DIGITS, S(promised.leader), 0, 0},
        {"epoch", DIGITS, S(epoch), 0, 0},
        {"attempt", DIGITS, AT(refuse.attempt), 0, IN_REFUSE},
        {"keeper", DIGITS, S(keeper), 0, 0},
        {"keeper_epoch", NUMBER, S(keeper_epoch), 0, OPTIONAL},
        {"place", PLACES, S(placements), S(placements_count), 0},
        {"cut_epoch", DIGITS, S(cut_epoch), 0, 0},
        {"behind", STAGE_NUMBERS, S(lagging), S(lagging_count), OPTIONAL},
        {"names", NAMES, S(names), S(names_count), OPTIONAL},
        {"unfinished", NAMES, S(unfinished), S(unfinished_count), OPTIONAL},
        {"all_finished_epoch", DIGITS, S(all_finished_epoch), 0, OPTIONAL},
        {"removal_epoch", DIGITS, S(removal_epoch), 0, OPTIONAL},
        {"partitions", PARTITIONS, S(partitions), S(partitions_count), OPTIONAL},
        {"passed", PASSED, S(passed_epochs), S(passed_epochs_count), OPTIONAL},
        {"partitions_epoch", DIGITS, S(partitions_epoch), 0, OPTIONAL},
        {"release_epoch", DIGITS, S(release_epoch), 0, OPTIONAL},
        {"archive", BINARY, S(archive), 0, OPTIONAL},
        {"known_buckets", BINARY, S(known_buckets), 0, OPTIONAL},
        {"log", TEXT, S(log), 0, IN_WHOLE_STATE},
        {"ranges", TEXT, S(log), 0, IN_STATE_WITH_ARCHIVE},
        {"abridged", BOOLEAN, S(is_abridged), 0, OPTIONAL},
        {"log_end", TEXT, S(log), 0, IN_ABRIDGED_STATE},
        {"accepted", TEXT, S(accepted), 0, 0},
        {"reason", EMPTY_TEXT, 0, 0, IN_REFUSE},
        {"history", DIGITS, S(roster.history), 0, OPTIONAL},
        {"former", DIGITS, S(roster.former_history), 0, OPTIONAL},
        {"roster_epoch", DIGITS, S(roster.epoch), 0, OPTIONAL},
        {"voters", VOTERS, S(roster.voters), S(roster.voters_count), OPTIONAL},
        {"leaving", LEAVING, S(roster.leaving), S(roster.leaving_count), OPTIONAL},
        {"disk", DIGITS, S(disk), 0, OPTIONAL},
};

static const struct field WRITTEN_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, AT(written.term.round), 0, 0},
        {"by", DIGITS, AT(written.term.leader), 0, 0},
        {"epoch", DIGITS, AT(written.epoch), 0, 0},
        {"attempt", DIGITS, AT(written.attempt), 0, 0},
        {"difference", DIGITS, AT(written.stream_checksum), 0, 0},
        {"names", NAMES, AT(written.names), AT(written.names_count), OPTIONAL},
        {"partitions", PARTITIONS, AT(written.partitions), AT(written.partitions_count), OPTIONAL},
        {"sink_ms", STAGE_NUMBERS, AT(written.sink_times), AT(written.sink_times_count), OPTIONAL},
};

static const struct field ACCEPTED_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, AT(accepted.term.round), 0, 0},
        {"by", DIGITS, AT(accepted.term.leader), 0, 0},
        {"epoch", DIGITS, AT(accepted.epoch), 0, 0},
        {"disk", DIGITS, AT(accepted.disk), 0, OPTIONAL},
};

static const struct field BLOCKED_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, AT(blocked.term.round), 0, 0},
        {"by", DIGITS, AT(blocked.term.leader), 0, 0},
        {"epoch", DIGITS, AT(blocked.epoch), 0, 0},
        {"attempt", DIGITS, AT(blocked.attempt), 0, 0},
        {"members", ASCENDING_IDS, AT(blocked.members), AT(blocked.members_count), 0},
        {"without", REASONS, AT(blocked.stages), AT(blocked.stages_count), OPTIONAL},
        {"codes", CODES, AT(blocked.stages), AT(blocked.stages_count), OPTIONAL},
};

static const struct field PRESENCE_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", DIGITS, AT(presence.term.round), 0, 0},
        {"by", DIGITS, AT(presence.term.leader), 0, 0},
        {"epoch", DIGITS, AT(presence.epoch), 0, 0},
        {"generation", DIGITS, AT(presence.generation), 0, 0},
        {"number", DIGITS, AT(presence.number), 0, 0},
};

static const struct field WANT_FIELDS[] = {
        {"step", STEP, AT(kind), 0, 0},
        {"round", RESERVED, 0, 0, 0},
        {"by", RESERVED, 0, 0, 0},
        {"epoch", DIGITS, AT(want_outcome.epoch), 0, 0},
        {"place", PLACES, AT(want_new_sinks.lost), AT(want_new_sinks.lost_count), 0},
        {"names", NAMES, AT(want_names.names), AT(want_names.names_count), OPTIONAL},
        {"partitions", PARTITIONS, AT(want_partitions.partitions),
                AT(want_partitions.partitions_count), OPTIONAL},
        {"release_epoch", DIGITS, AT(want_partitions.release_epoch), 0, OPTIONAL},
        /* This field also serves a removal of voters. */
        {"history", DIGITS, AT(want_partitions.history), 0, OPTIONAL},
        {"roster_epoch", DIGITS, AT(want_voter_removal.roster_epoch), 0, OPTIONAL},
        {"forget", BOOLEAN, AT(removes_voters), 0, OPTIONAL},
        {"force", BOOLEAN, AT(want_voter_removal.is_forced), 0, OPTIONAL},
        {"stage", STAGE, AT(want_cut.stage), 0, OPTIONAL},
        {"interval_ms", NUMBER, AT(want_cut.interval_ms), 0, OPTIONAL},
        {"later", BOOLEAN, AT(want_cut.is_deferred), 0, OPTIONAL},
};

/* The fields of each step. */
static const struct format {
    const struct field *fields;
    size_t count;
} FORMATS[] = {
        [EPOCH_ELECT] = {ELECT_FIELDS, COUNT_OF(ELECT_FIELDS)},
        [EPOCH_PREPARE_CUT] = {VALUE_FIELDS, COUNT_OF(VALUE_FIELDS)},
        [EPOCH_ACCEPT] = {VALUE_FIELDS, COUNT_OF(VALUE_FIELDS)},
        [EPOCH_DECIDED] = {VALUE_FIELDS, COUNT_OF(VALUE_FIELDS)},
        [EPOCH_CANCEL] = {VALUE_FIELDS, COUNT_OF(VALUE_FIELDS)},
        [EPOCH_PROMISE] = {STATE_FIELDS, COUNT_OF(STATE_FIELDS)},
        [EPOCH_WRITTEN] = {WRITTEN_FIELDS, COUNT_OF(WRITTEN_FIELDS)},
        [EPOCH_ACCEPTED] = {ACCEPTED_FIELDS, COUNT_OF(ACCEPTED_FIELDS)},
        [EPOCH_REFUSE] = {STATE_FIELDS, COUNT_OF(STATE_FIELDS)},
        [EPOCH_WANT_CUT] = {WANT_FIELDS, COUNT_OF(WANT_FIELDS)},
        [EPOCH_STATE] = {STATE_FIELDS, COUNT_OF(STATE_FIELDS)},
        [EPOCH_BLOCKED] = {BLOCKED_FIELDS, COUNT_OF(BLOCKED_FIELDS)},
        [EPOCH_PROBE] = {&STEP_FIELD, 1},
        [EPOCH_PROBE_REPLY] = {&STEP_FIELD, 1},
        [EPOCH_STORING] = {&STEP_FIELD, 1},
        [EPOCH_ASIDE] = {PRESENCE_FIELDS, COUNT_OF(PRESENCE_FIELDS)},
        [EPOCH_RETURN] = {PRESENCE_FIELDS, COUNT_OF(PRESENCE_FIELDS)},
        [EPOCH_WELCOME] = {PRESENCE_FIELDS, COUNT_OF(PRESENCE_FIELDS)},
};

/* Returns the bits that select the fields of this message from its table. */
static unsigned phases_of(const void *message)
{
    const struct epoch_message *msg = message;
    unsigned step = 1U << msg->kind;

    if (FORMATS[msg->kind].fields == VALUE_FIELDS) {
        bool archives = msg->accept.archives_names || msg->accept.extends_archive;

        return archives ? step : step | IN_VALUE_WITHOUT_ARCHIVING;
    }
    if (FORMATS[msg->kind].fields != STATE_FIELDS) {
        return step;
    }
    if (msg->state.is_abridged) {
        return step | IN_ABRIDGED_STATE;
    }
    return step | (msg->state.archive.size > 0 ? IN_STATE_WITH_ARCHIVE : IN_WHOLE_STATE);
}

/* --- reading --- */

/* No release combines two requests in one message. A "want" without any field asks for a cut. */
static enum epoch_kind classify_want(const struct epoch_message *msg)
{
    if (msg->removes_voters) {
        return EPOCH_WANT_VOTER_REMOVAL;
    }
    if (msg->want_new_sinks.lost_count > 0) {
        return EPOCH_WANT_NEW_SINKS;
    }
    if (msg->want_names.names_count > 0) {
        return EPOCH_WANT_NAMES;
    }
    if (msg->want_partitions.partitions_count > 0) {
        return EPOCH_WANT_PARTITIONS;
    }
    if (msg->want_outcome.epoch != 0) {
        return EPOCH_WANT_OUTCOME;
    }
    return EPOCH_WANT_CUT;
}

/* A roster must have both a history and voters, or neither. Only the decision of a cut may omit the
 * voters. */
static bool has_valid_roster(const struct epoch_message *msg)
{
    const struct field *fields = FORMATS[msg->kind].fields;
    const struct epoch_roster *roster = fields == VALUE_FIELDS   ? &msg->accept.roster
                                        : fields == STATE_FIELDS ? &msg->state.roster
                                                                 : NULL;

    if (msg->kind == EPOCH_DECIDED && msg->decided.has_cut &&
            msg->decided.roster.voters_count == 0) {
        return true;
    }
    return roster == NULL || (roster->history != 0) == (roster->voters_count > 0);
}

static bool read_step(struct control_memory *m, struct bytes json, struct epoch_message *msg)
{
    struct bytes object;

    memset(msg, 0, sizeof(*msg));
    return codec_begin(m, json, &object) &&
           codec_read_object(m, object, &STEP_FIELD, 1, NULL, msg) &&
           codec_read_object(m, object, FORMATS[msg->kind].fields, FORMATS[msg->kind].count,
                   phases_of, msg) &&
           has_valid_roster(msg);
}

bool epoch_message_read(struct control_memory *m, struct bytes json, struct epoch_message *msg)
{
    if (!read_step(m, json, msg)) {
        memset(msg, 0, sizeof(*msg));
        return false;
    }
    if (msg->kind == EPOCH_WANT_CUT) {
        msg->kind = classify_want(msg);
        msg->want_voter_removal.history = msg->want_partitions.history;
    } else if (msg->kind == EPOCH_REFUSE && msg->refuse.attempt == 0) {
        msg->kind = EPOCH_STATE_REQUEST;
    }
    return true;
}

/* --- writing --- */

/* Requests share their steps with other kinds of message. Every other kind has its own step. */
int epoch_message_write(const struct epoch_message *msg, char *text, size_t capacity)
{
    struct epoch_message step = *msg;

    if (msg->kind == EPOCH_STATE_REQUEST) {
        step.kind = EPOCH_REFUSE;
        step.refuse.attempt = 0;
    } else if (msg->kind > EPOCH_STATE_REQUEST) {
        step.kind = EPOCH_WANT_CUT;
    }
    if (msg->kind == EPOCH_WANT_VOTER_REMOVAL) {
        step.removes_voters = true;
        step.want_partitions.history = msg->want_voter_removal.history;
    }
    return codec_write_message(FORMATS[step.kind].fields, FORMATS[step.kind].count,
            phases_of(&step), &step, text, capacity);
}
