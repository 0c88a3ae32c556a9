#include "agreement/commit/wire/epoch_message.h"

#include <assert.h>
#include <stddef.h>
#include <string.h>

#include "base/macros.h"
#include "agreement/control/codec.h"

/* A message in the form that the wire format gives it. `msg.kind` is its step. A "want" has the
 * fields of all requests, and uses no other part of `msg`. */
struct wire {
    struct epoch_message msg;
    struct wants {
        struct epoch_want_cut cut;
        struct epoch_want_outcome outcome;
        struct epoch_want_names names;
        /* Its `history` also serves a removal of voters. */
        struct epoch_want_partitions partitions;
        struct epoch_want_new_sinks sinks;
        bool removes_voters;
        struct epoch_want_voter_removal removal;
    } want;
};

/* --- fields --- */

/* The steps in which a field appears, if it is not in all steps that share its table. */
enum {
    IN_PREPARE = 1 << EPOCH_PREPARE_CUT,
    IN_ACCEPT_AND_DECIDED = 1 << EPOCH_ACCEPT | 1 << EPOCH_DECIDED,
    IN_CANCEL = 1 << EPOCH_CANCEL,
    IN_REFUSE = 1 << EPOCH_REFUSE,
    /* These bits belong to no step, and stand for the forms of a state or a value. Release 0.15
     * would ignore the archive, so the forms that concern it lack a field which 0.15 requires. */
    IN_WHOLE_STATE = OPTIONAL >> 1,
    IN_ABRIDGED_STATE = OPTIONAL >> 2,
    IN_STATE_WITH_ARCHIVE = OPTIONAL >> 3,
    IN_VALUE_WITHOUT_ARCHIVING = OPTIONAL >> 4,
};

/* A value or a state is always the first member of its message, so one table serves all steps that
 * carry it. */
#define AT(member) offsetof(struct wire, member)
#define V(member) AT(msg.accept.member)
#define S(member) AT(msg.state.member)

static_assert(V(term) == AT(msg.prepare_cut.value) && V(term) == AT(msg.cancel), "same place");
static_assert(S(is_abridged) == AT(msg.refuse.state), "same place");

static const struct field STEP_FIELD = {"step", STEP, AT(msg.kind), 0, 0};

static const struct field ELECT_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, AT(msg.elect.term.round), 0, 0},
        {"by", DIGITS, AT(msg.elect.term.leader), 0, 0},
        {"epoch", DIGITS, AT(msg.elect.epoch), 0, 0},
        {"history", DIGITS, AT(msg.elect.history), 0, OPTIONAL},
};

static const struct field VALUE_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, V(term.round), 0, 0},
        {"by", DIGITS, V(term.leader), 0, 0},
        {"epoch", DIGITS, V(epoch), 0, 0},
        {"leader", DIGITS, V(proposer), 0, 0},
        {"generation", DIGITS, V(generation), 0, 0},
        {"attempt", DIGITS, V(attempt), 0, 0},
        {"cut", BOOLEAN, V(has_cut), 0, IN_VALUE_WITHOUT_ARCHIVING},
        {"archives", BOOLEAN, V(archives_names), 0, OPTIONAL},
        {"keeper", DIGITS, V(keeper), 0, 0},
        {"place", PLACES, V(placements), V(placements_count), 0},
        {"members", ASCENDING_IDS, AT(msg.prepare_cut.members), AT(msg.prepare_cut.members_count),
                IN_PREPARE},
        {"wait_ms", NUMBER, AT(msg.prepare_cut.sink_timeout_ms), 0, IN_PREPARE | OPTIONAL},
        {"aside", DIGITS, AT(msg.prepare_cut.aside_checksum), 0, IN_PREPARE | OPTIONAL},
        {"absent", ASCENDING_IDS, AT(msg.prepare_cut.absent), AT(msg.prepare_cut.absent_count),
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
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, S(promised.round), 0, 0},
        {"by", DIGITS, S(promised.leader), 0, 0},
        {"epoch", DIGITS, S(epoch), 0, 0},
        {"attempt", DIGITS, AT(msg.refuse.attempt), 0, IN_REFUSE},
        {"keeper", DIGITS, S(keeper), 0, 0},
        {"keeper_epoch", NUMBER, S(keeper_epoch), 0, OPTIONAL},
        {"place", PLACES, S(placements), S(placements_count), 0},
        {"cut_epoch", DIGITS, S(cut_epoch), 0, 0},
        {"behind", EPOCHS, S(lagging), S(lagging_count), OPTIONAL},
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
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, AT(msg.written.term.round), 0, 0},
        {"by", DIGITS, AT(msg.written.term.leader), 0, 0},
        {"epoch", DIGITS, AT(msg.written.epoch), 0, 0},
        {"attempt", DIGITS, AT(msg.written.attempt), 0, 0},
        {"difference", DIGITS, AT(msg.written.stream_checksum), 0, 0},
        {"names", NAMES, AT(msg.written.names), AT(msg.written.names_count), OPTIONAL},
        {"partitions", PARTITIONS, AT(msg.written.partitions), AT(msg.written.partitions_count),
                OPTIONAL},
        {"sink_ms", TIMES, AT(msg.written.sink_times), AT(msg.written.sink_times_count), OPTIONAL},
};

static const struct field ACCEPTED_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, AT(msg.accepted.term.round), 0, 0},
        {"by", DIGITS, AT(msg.accepted.term.leader), 0, 0},
        {"epoch", DIGITS, AT(msg.accepted.epoch), 0, 0},
        {"disk", DIGITS, AT(msg.accepted.disk), 0, OPTIONAL},
};

static const struct field BLOCKED_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, AT(msg.blocked.term.round), 0, 0},
        {"by", DIGITS, AT(msg.blocked.term.leader), 0, 0},
        {"epoch", DIGITS, AT(msg.blocked.epoch), 0, 0},
        {"attempt", DIGITS, AT(msg.blocked.attempt), 0, 0},
        {"members", ASCENDING_IDS, AT(msg.blocked.members), AT(msg.blocked.members_count), 0},
        {"without", REASONS, AT(msg.blocked.stages), AT(msg.blocked.stages_count), OPTIONAL},
        {"codes", CODES, AT(msg.blocked.stages), AT(msg.blocked.stages_count), OPTIONAL},
};

static const struct field PRESENCE_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", DIGITS, AT(msg.presence.term.round), 0, 0},
        {"by", DIGITS, AT(msg.presence.term.leader), 0, 0},
        {"epoch", DIGITS, AT(msg.presence.epoch), 0, 0},
        {"generation", DIGITS, AT(msg.presence.generation), 0, 0},
        {"number", DIGITS, AT(msg.presence.number), 0, 0},
};

static const struct field WANT_FIELDS[] = {
        {"step", STEP, AT(msg.kind), 0, 0},
        {"round", RESERVED, 0, 0, 0},
        {"by", RESERVED, 0, 0, 0},
        {"epoch", DIGITS, AT(want.outcome.epoch), 0, 0},
        {"place", PLACES, AT(want.sinks.lost), AT(want.sinks.lost_count), 0},
        {"names", NAMES, AT(want.names.names), AT(want.names.names_count), OPTIONAL},
        {"partitions", PARTITIONS, AT(want.partitions.partitions),
                AT(want.partitions.partitions_count), OPTIONAL},
        {"release_epoch", DIGITS, AT(want.partitions.release_epoch), 0, OPTIONAL},
        {"history", DIGITS, AT(want.partitions.history), 0, OPTIONAL},
        {"roster_epoch", DIGITS, AT(want.removal.roster_epoch), 0, OPTIONAL},
        {"forget", BOOLEAN, AT(want.removes_voters), 0, OPTIONAL},
        {"force", BOOLEAN, AT(want.removal.is_forced), 0, OPTIONAL},
        {"stage", STAGE, AT(want.cut.stage), 0, OPTIONAL},
        {"interval_ms", NUMBER, AT(want.cut.interval_ms), 0, OPTIONAL},
        {"later", BOOLEAN, AT(want.cut.is_deferred), 0, OPTIONAL},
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
static unsigned phases_of(const struct wire *wire)
{
    unsigned step = 1U << wire->msg.kind;

    if (FORMATS[wire->msg.kind].fields == VALUE_FIELDS) {
        return wire->msg.accept.archives_names ? step : step | IN_VALUE_WITHOUT_ARCHIVING;
    }
    if (FORMATS[wire->msg.kind].fields != STATE_FIELDS) {
        return step;
    }
    if (wire->msg.state.is_abridged) {
        return step | IN_ABRIDGED_STATE;
    }
    return step | (wire->msg.state.archive.size > 0 ? IN_STATE_WITH_ARCHIVE : IN_WHOLE_STATE);
}

/* --- reading --- */

/* No release combines two requests in one message. A "want" without any field asks for a cut. */
static struct epoch_message classify_want(struct wants want)
{
    if (want.removes_voters) {
        want.removal.history = want.partitions.history;
        return (struct epoch_message){EPOCH_WANT_VOTER_REMOVAL, .want_voter_removal = want.removal};
    }
    if (want.sinks.lost_count > 0) {
        return (struct epoch_message){EPOCH_WANT_NEW_SINKS, .want_new_sinks = want.sinks};
    }
    if (want.names.names_count > 0) {
        return (struct epoch_message){EPOCH_WANT_NAMES, .want_names = want.names};
    }
    if (want.partitions.partitions_count > 0) {
        return (struct epoch_message){EPOCH_WANT_PARTITIONS, .want_partitions = want.partitions};
    }
    if (want.outcome.epoch != 0) {
        return (struct epoch_message){EPOCH_WANT_OUTCOME, .want_outcome = want.outcome};
    }
    return (struct epoch_message){EPOCH_WANT_CUT, .want_cut = want.cut};
}

/* A roster must have both a history and voters, or neither. Only the decision of a cut may omit the
 * voters. */
static bool has_valid_roster(const struct wire *wire)
{
    const struct field *fields = FORMATS[wire->msg.kind].fields;
    const struct epoch_roster *roster = fields == VALUE_FIELDS   ? &wire->msg.accept.roster
                                        : fields == STATE_FIELDS ? &wire->msg.state.roster
                                                                 : NULL;

    if (wire->msg.kind == EPOCH_DECIDED && wire->msg.decided.has_cut &&
            wire->msg.decided.roster.voters_count == 0) {
        return true;
    }
    return roster == NULL || (roster->history != 0) == (roster->voters_count > 0);
}

static bool read_wire(struct control_memory *m, struct bytes json, struct wire *wire)
{
    struct field_text values[FIELDS_MAX];
    const struct format *format;
    struct bytes object;

    memset(wire, 0, sizeof(*wire));
    if (!codec_begin(m, json, &object) || !codec_read_object(m, object, &STEP_FIELD, 1, wire)) {
        return false;
    }
    format = &FORMATS[wire->msg.kind];
    return codec_find_fields(object, format->fields, format->count, values) &&
           codec_read_fields(m, format->fields, format->count, values, 0, wire) &&
           codec_read_fields(m, format->fields, format->count, values, phases_of(wire), wire) &&
           has_valid_roster(wire);
}

bool epoch_message_read(struct control_memory *m, struct bytes json, struct epoch_message *msg)
{
    struct wire wire;

    if (!read_wire(m, json, &wire)) {
        memset(msg, 0, sizeof(*msg));
        return false;
    }
    if (wire.msg.kind == EPOCH_WANT_CUT) {
        *msg = classify_want(wire.want);
        return true;
    }
    *msg = wire.msg;
    if (msg->kind == EPOCH_REFUSE && msg->refuse.attempt == 0) {
        msg->kind = EPOCH_STATE_REQUEST;
    }
    return true;
}

/* --- writing --- */

/* Requests share their steps with other kinds of message. Every other kind has its own step. */
static struct wire wire_of(const struct epoch_message *msg)
{
    switch (msg->kind) {
    case EPOCH_STATE_REQUEST:
        return (struct wire){.msg = {EPOCH_REFUSE, .refuse.state = msg->state_request}};
    case EPOCH_WANT_CUT:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT, .want.cut = msg->want_cut};
    case EPOCH_WANT_OUTCOME:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT, .want.outcome = msg->want_outcome};
    case EPOCH_WANT_NAMES:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT, .want.names = msg->want_names};
    case EPOCH_WANT_PARTITIONS:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT, .want.partitions = msg->want_partitions};
    case EPOCH_WANT_NEW_SINKS:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT, .want.sinks = msg->want_new_sinks};
    case EPOCH_WANT_VOTER_REMOVAL:
        return (struct wire){.msg.kind = EPOCH_WANT_CUT,
                .want = {.removes_voters = true,
                        .removal = msg->want_voter_removal,
                        .partitions.history = msg->want_voter_removal.history}};
    default:
        return (struct wire){.msg = *msg};
    }
}

int epoch_message_write(const struct epoch_message *msg, char *text, size_t capacity)
{
    const struct wire wire = wire_of(msg);
    const struct format *format = &FORMATS[wire.msg.kind];

    return codec_write_message(
            format->fields, format->count, phases_of(&wire), &wire, text, capacity);
}
