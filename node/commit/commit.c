/* The member's side: promises, cuts, accepted records, and what is decided. */
#include "node/commit/internal.h"

#include <stdlib.h>
#include <string.h>

enum {
    STORE_RETRY_MS = 1000,
    STORE_MAX_MS = 2000, /* a write that takes longer counts as failing */
    ASK_MS = 500, /* for a stage to be placed, before the leader is asked */
    DISK_MS = 1000, /* between two reports of a failing disk */
    WAITING_MS = 250, /* between two searches for stages that wait */
    ASKED_MAX = 4, /* times, without an answer */
    SIGN_MS = 400, /* between signs of life while a cut is written */
    UNANSWERED_MS = 2000, /* until gossip carries a request to the leader */
    TOLD_MS = 3000, /* that the leader's list of waiting stages is valid */
};

/* --- records --- */

static void free_value(struct commit_accepted *value)
{
    free(value->text);
    *value = (struct commit_accepted){.text = NULL};
}

static struct bytes keep_bytes(struct commit *c, struct bytes bytes)
{
    return bytes_of(
            actions_copy(&c->actions, bytes.data, bytes.size), bytes.size);
}

static const struct control_commit *keep_record(
        struct commit *c, const struct control_commit *r)
{
    struct control_commit copy = *r;
    struct shuffle_cut_placement *places = actions_copy(
            &c->actions, r->places, r->places_count * sizeof(*places));
    struct shuffle_wait *without = actions_copy(
            &c->actions, r->without, r->without_count * sizeof(*without));
    struct shuffle_name *names = actions_copy(
            &c->actions, r->names, r->names_count * sizeof(*names));

    for (size_t i = 0; i < r->places_count; i++) {
        places[i].stage = keep_bytes(c, places[i].stage);
        places[i].sinks.packed = keep_bytes(c, places[i].sinks.packed);
    }
    for (size_t i = 0; i < r->without_count; i++) {
        without[i].stage = keep_bytes(c, without[i].stage);
        without[i].text = keep_bytes(c, without[i].text);
    }
    for (size_t i = 0; i < r->names_count; i++) {
        names[i].stage = keep_bytes(c, names[i].stage);
        names[i].name = keep_bytes(c, names[i].name);
    }
    copy.names = names;
    copy.places = places;
    copy.without = without;
    copy.members = actions_copy(
            &c->actions, r->members, r->members_count * sizeof(*r->members));
    copy.behind_count = 0;
    copy.log = bytes_of(NULL, 0);
    copy.accepted = bytes_of(NULL, 0);
    copy.reason = bytes_of(NULL, 0);
    return actions_copy(&c->actions, &copy, sizeof(copy));
}

void commit_emit(struct commit *c, struct commit_action action)
{
    if (action.record != NULL) {
        action.record = keep_record(c, action.record);
    }
    if (action.text != NULL) {
        action.text =
                actions_copy(&c->actions, action.text, strlen(action.text) + 1);
    }
    *(struct commit_action *)actions_push(&c->actions) = action;
}

static bool write(struct commit *c, const struct control_commit *r)
{
    return control_write_commit(r, c->text, COMMIT_TEXT_BYTES) == 0;
}

void commit_send(
        struct commit *c, uint64_t peer, const struct control_commit *r)
{
    if (write(c, r)) {
        commit_emit(
                c, (struct commit_action){
                           .type = COMMIT_SEND, .peer = peer, .text = c->text});
    }
}

void commit_set_members(struct commit *c, const struct control_commit *r)
{
    commit_emit(c, (struct commit_action){.type = COMMIT_MEMBERS, .record = r});
}

/* Writes this node's state to `c->text`. */
static bool write_state(struct commit *c, enum control_step step,
        uint64_t attempt, const char *reason)
{
    struct shuffle_cut_placement places[COMMIT_STAGES_MAX];
    struct control_stage_epoch behind[COMMIT_STAGES_MAX];
    struct writer log = writer_of(
            c->log_text, (size_t)COMMIT_RANGES_MAX * COMMIT_RANGE_BYTES);
    struct control_commit r = {.step = step,
            .round = c->promised.round,
            .by = c->promised.leader,
            .epoch = commit_log_head(&c->log),
            .attempt = attempt,
            .keeper = c->keeper,
            .keeper_epoch = c->keeper_epoch,
            .places = places,
            .places_count = c->places_count,
            .cut_epoch = c->cut_epoch,
            .behind = behind,
            .names = c->names.items,
            .names_count = c->names.count,
            .accepted = bytes_text(
                    c->accepted.text == NULL ? "" : c->accepted.text),
            .reason = bytes_text(reason)};

    for (size_t i = 0; i < c->places_count; i++) {
        const struct commit_place *place = &c->places[i];
        struct bytes stage = bytes_text(place->stage);

        places[i] = (struct shuffle_cut_placement){stage, place->sinks};
        if (place->cut_epoch < c->cut_epoch) {
            behind[r.behind_count++] =
                    (struct control_stage_epoch){stage, place->cut_epoch};
        }
    }
    commit_log_write(&c->log, &log);
    r.log = writer_bytes(&log);
    return write(c, &r);
}

void commit_send_state(struct commit *c, uint64_t peer, enum control_step step,
        uint64_t attempt, const char *reason)
{
    if (write_state(c, step, attempt, reason)) {
        commit_emit(
                c, (struct commit_action){
                           .type = COMMIT_SEND, .peer = peer, .text = c->text});
    }
}

bool commit_copy_value(struct commit *c, struct commit_accepted *value,
        const struct control_commit *r)
{
    struct control_commit accept = *r;

    accept.step = CONTROL_ACCEPT;
    if (!write(c, &accept)) {
        return false;
    }
    free_value(value);
    value->text =
            strcpy(shuffle_allocated(malloc(strlen(c->text) + 1)), c->text);
    value->epoch = r->epoch;
    value->keeper = r->keeper;
    value->term = commit_term_of(r);
    return true;
}

struct control_commit commit_read_value(
        struct commit *c, const struct commit_accepted *value)
{
    struct control_commit r;
    bool ok = control_read_commit(&c->memory, bytes_text(value->text), &r);

    assert(ok);
    (void)ok;
    return r;
}

/* --- the disk --- */

static void store_state(struct commit *c, uint64_t now_ms)
{
    if (c->is_storing || !c->has_changed || now_ms < c->store_ms ||
            !write_state(c, CONTROL_STATE, 0, "")) {
        return;
    }
    c->is_storing = true;
    c->store_begun_ms = now_ms;
    c->has_changed = false;
    c->stored_to = c->answer_to;
    c->stored = c->answer;
    c->answer_to = 0;
    commit_emit(
            c, (struct commit_action){.type = COMMIT_STORE, .text = c->text});
}

/* Sends PROMISE, WRITTEN or ACCEPTED when the present state is on disk. A later answer
 * replaces an earlier one, which belongs to a lower term or an earlier step. */
static void answer_when_stored(struct commit *c, uint64_t now_ms, uint64_t to,
        enum control_step answer)
{
    c->answer_to = to;
    c->answer = answer;
    c->has_changed = true;
    store_state(c, now_ms);
}

static void send_written(struct commit *c)
{
    const struct control_commit written = {.step = CONTROL_WRITTEN,
            .round = c->promised.round,
            .by = c->promised.leader,
            .epoch = c->epoch,
            .attempt = c->attempt,
            .difference = c->difference,
            .names = c->counted.items,
            .names_count = c->counted.count};

    if (c->cut != 0 && c->is_written) {
        c->sign_ms = UINT64_MAX;
        commit_send(c, c->cut_by, &written);
    }
}

/* Tells the leader which stages cannot be cut here, which is also a sign of life. */
static void send_blocked(struct commit *c, uint64_t to)
{
    const struct shuffle_member *self = commit_self(c);
    struct shuffle_waits waits = {.items = NULL};
    struct control_commit blocked = {.step = CONTROL_BLOCKED,
            .round = c->promised.round,
            .by = c->promised.leader,
            .epoch = commit_log_head(&c->log),
            .attempt = c->cut == 0 ? 0 : c->attempt};

    shuffle_waits_set(&waits, c->blocked.items, c->blocked.count);
    for (size_t i = 0; c->is_disk_failing && i < self->sinks_count; i++) {
        shuffle_waits_add(&waits, self->sinks[i].stage,
                "waits for the disk of node %" PRIu64
                ", which cannot write to its node.data_dir",
                self->id);
    }
    blocked.without = waits.items;
    blocked.without_count = waits.count;
    commit_send(c, to, &blocked);
    shuffle_waits_clear(&waits);
}

static void answer_step(struct commit *c, uint64_t to, enum control_step step)
{
    const struct control_commit accepted = {.step = CONTROL_ACCEPTED,
            .round = c->accepted.term.round,
            .by = c->accepted.term.leader,
            .epoch = c->accepted.epoch};

    if (to != c->promised.leader) {
        return; /* another leader has a higher term now */
    }
    if (step == CONTROL_PROMISE) {
        commit_send_state(c, to, step, 0, "");
    } else if (step == CONTROL_WRITTEN) {
        send_written(c);
    } else if (c->accepted.text != NULL) {
        commit_send(c, to, &accepted);
    }
}

void commit_stored(struct commit *c, uint64_t now_ms, const char *error)
{
    assert(c->is_storing);
    c->is_storing = false;
    c->is_disk_failing = error != NULL;
    if (error == NULL) {
        /* If a later answer waits, the state that this one reports is not on disk. */
        if (c->stored_to != 0 && c->answer_to == 0) {
            answer_step(c, c->stored_to, c->stored);
        }
    } else {
        commit_emit(
                c, (struct commit_action){.type = COMMIT_LOG, .text = error});
        c->store_ms = now_ms + STORE_RETRY_MS;
        c->has_changed = true;
        if (c->answer_to == 0) {
            c->answer_to = c->stored_to;
            c->answer = c->stored;
        }
    }
    c->stored_to = 0;
    commit_tick(c, now_ms);
}

/* --- decided epochs --- */

/* What became of this node's part in the latest cut. */
static struct commit_action end_cut(
        struct commit *c, enum shuffle_outcome_code outcome)
{
    struct commit_action action = {.type = COMMIT_DECIDED,
            .cut = c->cut,
            .epoch = c->epoch,
            .outcome = outcome};

    c->cut = 0;
    c->sign_ms = UINT64_MAX;
    return action;
}

static void cancel_cut(struct commit *c, enum shuffle_outcome_code outcome)
{
    if (c->cut != 0) {
        commit_emit(c, end_cut(c, outcome));
    }
}

static void set_decided(struct commit *c, uint64_t now_ms, uint64_t keeper)
{
    if (c->keeper != keeper || c->keeper_epoch == 0) {
        c->keeper = keeper;
        c->keeper_epoch = commit_log_head(&c->log);
    }
    if (c->accepted.epoch <= commit_log_head(&c->log)) {
        free_value(&c->accepted);
    }
    c->has_changed = true;
    store_state(c, now_ms);
}

/* The cut of the latest epoch included all stages but those in `without`. */
static void note_cut(struct commit *c, const struct control_commit *r)
{
    for (size_t i = 0; i < c->places_count; i++) {
        if (!commit_leaves_out(r, bytes_text(c->places[i].stage))) {
            c->places[i].cut_epoch = r->epoch;
        }
    }
    c->cut_epoch = r->epoch;
}

/* The placements of the earlier run are still in force. */
static void confirm(struct commit *c)
{
    struct shuffle_cut_placement places[COMMIT_STAGES_MAX];
    const struct control_commit r = {
            .places = places, .places_count = c->places_count};

    for (size_t i = 0; i < c->places_count; i++) {
        places[i] = (struct shuffle_cut_placement){
                bytes_text(c->places[i].stage), c->places[i].sinks};
    }
    if (c->is_unsure) {
        commit_emit(c,
                (struct commit_action){.type = COMMIT_DECIDED, .record = &r});
    }
    c->is_unsure = false;
}

void commit_apply(
        struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    uint64_t cut = commit_cut_number(r->leader, r->generation, r->attempt);
    struct commit_action action =
            end_cut(c, c->cut == cut ? SHUFFLE_OUTCOME_COMMITTED
                                     : SHUFFLE_OUTCOME_ABORTED);

    assert(r->epoch == commit_log_head(&c->log) + 1);
    confirm(c);
    commit_log_add(&c->log, r->epoch, r->leader, r->generation, r->attempt);
    if (r->has_cut) {
        note_cut(c, r);
    }
    if (action.outcome == SHUFFLE_OUTCOME_COMMITTED) {
        c->is_cut_off = false; /* the leader has this node's answer */
    }
    commit_set_places(c, r->places, r->places_count);
    action.record = r;
    commit_emit(c, action);
    commit_names_apply(c, r);
    set_decided(c, now_ms, r->keeper);
}

/* Takes over the placements of another node's state, which has more epochs. */
static void take_places(struct commit *c, const struct control_commit *r)
{
    c->cut_epoch = r->cut_epoch;
    commit_clear_places(c);
    commit_set_places(c, r->places, r->places_count);
    for (size_t i = 0; i < r->behind_count; i++) {
        struct commit_place *place =
                (struct commit_place *)(uintptr_t)commit_find_place(
                        c, r->behind[i].stage);

        if (place != NULL) {
            place->cut_epoch = r->behind[i].epoch;
        }
    }
}

/* Ends this node's part in the stages that had a cut without it since epoch `head`. `own`
 * is the epoch of a cut with it, or 0. */
static void end_missed(struct commit *c, uint64_t head, uint64_t own)
{
    struct shuffle_wait spared[COMMIT_STAGES_MAX];
    struct control_commit r = {.step = CONTROL_BLOCKED, .without = spared};

    for (size_t i = 0; i < c->places_count; i++) {
        const struct commit_place *place = &c->places[i];

        if (place->cut_epoch <= head || place->cut_epoch == own) {
            spared[r.without_count++] =
                    (struct shuffle_wait){.stage = bytes_text(place->stage)};
        }
    }
    commit_emit(c, (struct commit_action){.type = COMMIT_MISSED, .record = &r});
}

void commit_catch_up(
        struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    uint64_t head = commit_log_head(&c->log);
    enum shuffle_outcome_code outcome;
    struct commit_action action;
    uint64_t own;

    if (r->epoch == head && c->has_joined) {
        confirm(c);
    }
    if (r->epoch <= head || !commit_log_merge(&c->log, r->log)) {
        return;
    }
    if (!c->has_joined) {
        take_places(c, r);
        commit_names_replace(c, r);
        c->is_unsure = true;
        set_decided(c, now_ms, r->keeper);
        return;
    }
    outcome = c->cut == 0 ? SHUFFLE_OUTCOME_UNKNOWN
                          : commit_log_find(&c->log, c->epoch, c->cut);
    own = outcome == SHUFFLE_OUTCOME_COMMITTED ? c->epoch : 0;
    action = end_cut(c, outcome);
    take_places(c, r);
    if (r->cut_epoch > head && r->cut_epoch != own && !c->is_unsure) {
        commit_emit(c,
                action); /* before the new placements, which may have new sinks */
        end_missed(c, head, own);
        action = (struct commit_action){.type = COMMIT_DECIDED};
    }
    action.record = r;
    commit_emit(c, action);
    commit_names_replace(c, r);
    c->is_unsure = false;
    set_decided(c, now_ms, r->keeper);
}

/* --- messages of leaders --- */

static void send_refusal(struct commit *c, uint64_t to, uint64_t attempt)
{
    commit_send_state(c, to, CONTROL_REFUSE, attempt, "");
}

/* A node that is behind, or knows more, answers with its state. */
static bool is_next(struct commit *c, const struct control_commit *r)
{
    return commit_compare_terms(commit_term_of(r), c->promised) >= 0 &&
           r->epoch == commit_log_head(&c->log) + 1;
}

static void on_elect(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct control_commit *r)
{
    if (commit_compare_terms(commit_term_of(r), c->promised) < 0) {
        send_refusal(c, from, 0);
        return;
    }
    c->promised = commit_term_of(r);
    answer_when_stored(c, now_ms, from, CONTROL_PROMISE);
}

/* True if a stage with a sink here is cut. */
static bool has_sinks(const struct commit *c, const struct control_commit *r)
{
    const struct shuffle_member *self = commit_self(c);

    for (size_t i = 0; i < self->sinks_count; i++) {
        if (!commit_leaves_out(r, self->sinks[i].stage)) {
            return true;
        }
    }
    return false;
}

static void on_prepare(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct control_commit *r)
{
    uint64_t cut = commit_cut_number(r->leader, r->generation, r->attempt);

    if (!is_next(c, r)) {
        send_refusal(c, from, r->attempt);
        return;
    }
    if (c->cut == cut) {
        if (!c->has_changed && !c->is_storing) {
            send_written(c); /* the first one may be lost */
        }
        return;
    }
    c->promised = commit_term_of(r);
    cancel_cut(c, SHUFFLE_OUTCOME_ABORTED); /* its leader has given it up */
    c->cut = cut;
    c->is_written = false;
    c->epoch = r->epoch;
    c->attempt = r->attempt;
    c->cut_by = from;
    c->has_sinks = has_sinks(c, r);
    c->is_split = r->wait_ms != 0;
    c->sign_ms = c->is_split ? now_ms + SIGN_MS : UINT64_MAX;
    commit_emit(c, (struct commit_action){.type = COMMIT_CUT, .record = r});
}

/* WRITTEN waits until the log is stored: a restarted node without the latest epochs would
 * not know which nodes to ask for the outcome of its files. */
void commit_written(struct commit *c, uint64_t now_ms, uint64_t cut,
        uint64_t difference, const struct shuffle_names *names)
{
    if (cut == 0 || cut != c->cut) {
        return;
    }
    c->is_written = true;
    c->difference = difference;
    commit_names_count(c, names);
    if (c->has_sinks && (c->has_changed || c->is_storing)) {
        answer_when_stored(c, now_ms, c->cut_by, CONTROL_WRITTEN);
    } else {
        send_written(c);
    }
    commit_tick(c, now_ms);
}

void commit_not_written(struct commit *c, uint64_t now_ms, uint64_t cut,
        const struct shuffle_waits *blocked)
{
    if (cut == 0 || cut != c->cut) {
        return;
    }
    c->sign_ms = UINT64_MAX;
    if (c->is_split) {
        commit_blocked(c, now_ms, blocked);
    } else {
        commit_send_state(c, c->cut_by, CONTROL_REFUSE, c->attempt,
                "a stage cannot be cut now");
        commit_tick(c, now_ms);
    }
}

void commit_blocked(
        struct commit *c, uint64_t now_ms, const struct shuffle_waits *blocked)
{
    uint64_t leader = c->cut != 0 ? c->cut_by : commit_leader(c);
    const struct shuffle_member_entry *entry = commit_find_node(c, leader);

    shuffle_waits_set(&c->blocked, blocked->items, blocked->count);
    if (entry != NULL && entry->facts.epochs.is_known) {
        send_blocked(c, leader);
    }
    commit_tick(c, now_ms);
}

static void on_accept(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct control_commit *r)
{
    if (!is_next(c, r) || !commit_copy_value(c, &c->accepted, r)) {
        send_refusal(c, from, r->attempt);
        return;
    }
    c->promised = commit_term_of(r);
    answer_when_stored(c, now_ms, from, CONTROL_ACCEPTED);
}

static void on_decided(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct control_commit *r)
{
    uint64_t head = commit_log_head(&c->log);

    if (r->epoch > head &&
            commit_compare_terms(commit_term_of(r), c->lead.term) != 0) {
        commit_lead_superseded(c, r->round);
    }
    if (r->epoch == head + 1) {
        commit_apply(c, now_ms, r);
    } else if (r->epoch > head) {
        send_refusal(c, from, 0);
    }
}

static void on_cancel(struct commit *c, const struct control_commit *r)
{
    if (c->cut == commit_cut_number(r->leader, r->generation, r->attempt)) {
        cancel_cut(c, SHUFFLE_OUTCOME_ABORTED);
    }
}

/* Another node's state may have more epochs: then that node follows another leader. */
static void on_member_state(
        struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    if (r->epoch > commit_log_head(&c->log)) {
        commit_lead_superseded(c, r->round);
    }
    commit_catch_up(c, now_ms, r);
}

/* The leader tells which stages wait; members tell the leader what blocks them. */
static void on_blocked(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct control_commit *r)
{
    if (commit_leader(c) == c->options.id) {
        commit_lead_receive(c, now_ms, from, r);
    } else {
        shuffle_waits_set(&c->told, r->without, r->without_count);
        c->told_until_ms = now_ms + TOLD_MS;
        commit_set_members(c, r);
    }
}

bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from,
        struct control_memory *memory, struct bytes text)
{
    struct control_commit r;

    if (!control_read_commit(memory, text, &r)) {
        return false;
    }
    if (!c->options.has_disk) {
        return true;
    }
    if (from == commit_leader(c)) {
        c->unanswered_ms = 0;
    }
    switch (r.step) {
    case CONTROL_ELECT:
        on_elect(c, now_ms, from, &r);
        break;
    case CONTROL_PREPARE_CUT:
        on_prepare(c, now_ms, from, &r);
        break;
    case CONTROL_ACCEPT:
        on_accept(c, now_ms, from, &r);
        break;
    case CONTROL_DECIDED:
        on_decided(c, now_ms, from, &r);
        break;
    case CONTROL_CANCEL:
        on_cancel(c, &r);
        break;
    case CONTROL_STATE:
        on_member_state(c, now_ms, &r);
        break;
    case CONTROL_BLOCKED:
        on_blocked(c, now_ms, from, &r);
        break;
    case CONTROL_PROMISE:
    case CONTROL_WRITTEN:
    case CONTROL_ACCEPTED:
    case CONTROL_REFUSE:
    case CONTROL_WANT:
        commit_lead_receive(c, now_ms, from, &r);
        break;
    }
    commit_tick(c, now_ms);
    return true;
}

/* --- the node --- */

/* Restores the state of an earlier run. Sinks of other nodes may still be placed. */
static bool restore(struct commit *c, const char *stored)
{
    struct control_memory memory;
    struct control_commit r;
    struct control_commit accepted;
    bool ok;

    control_memory_init(&memory);
    ok = control_read_commit(&memory, bytes_text(stored), &r) &&
         r.step == CONTROL_STATE && commit_log_merge(&c->log, r.log) &&
         (r.accepted.size == 0 ||
                 (control_read_commit(&c->memory, r.accepted, &accepted) &&
                         commit_copy_value(c, &c->accepted, &accepted)));
    if (ok) {
        c->promised = commit_term_of(&r);
        c->keeper = r.keeper;
        c->keeper_epoch = r.keeper_epoch != 0 ? r.keeper_epoch : r.epoch;
        take_places(c, &r);
        commit_names_replace(c, &r);
        c->is_unsure = c->places_count > 0;
    }
    control_memory_close(&memory);
    return ok;
}

int commit_init(struct commit *c, const struct commit_options *options,
        const struct shuffle_members *members, struct error *err)
{
    memset(c, 0, sizeof(*c));
    c->options = *options;
    c->members = members;
    shuffle_members_set(
            &c->own, &(struct shuffle_member){.id = options->id,
                             .generation = options->generation,
                             .live = true,
                             .can_commit = options->has_disk,
                             .epochs = {.is_known = true, .can_lead = true}});
    c->must_plan = true;
    c->ask_ms = UINT64_MAX;
    c->sign_ms = UINT64_MAX;
    c->watch_ms = UINT64_MAX;
    actions_init(&c->actions, sizeof(struct commit_action));
    control_memory_init(&c->memory);
    c->text = malloc(COMMIT_TEXT_BYTES);
    c->log_text = malloc((size_t)COMMIT_RANGES_MAX * COMMIT_RANGE_BYTES);
    if (c->text == NULL || c->log_text == NULL) {
        return error_set(err, ERR_FULL, "no memory for commits");
    }
    if (options->stored != NULL && !restore(c, options->stored)) {
        return error_set(err, ERR_INVALID,
                "node.data_dir: the file commits is not a node's: move it away "
                "to start without it, which forgets what was committed");
    }
    return 0;
}

void commit_close(struct commit *c)
{
    commit_lead_close(&c->lead);
    commit_blocked_close(c);
    shuffle_waits_clear(&c->blocked);
    shuffle_waits_clear(&c->waiting);
    shuffle_waits_clear(&c->told);
    commit_clear_places(c);
    shuffle_members_close(&c->own);
    shuffle_names_clear(&c->names);
    shuffle_names_clear(&c->counted);
    shuffle_names_clear(&c->requested);
    free_value(&c->accepted);
    control_memory_close(&c->memory);
    free(c->text);
    free(c->log_text);
    actions_close(&c->actions);
}

void commit_generation(struct commit *c, uint64_t generation)
{
    assert(generation > c->options.generation);
    c->options.generation = generation;
    commit_self(c)->generation = generation;
    cancel_cut(c, SHUFFLE_OUTCOME_UNKNOWN); /* other members may commit it */
    commit_lead_close(&c->lead);
    c->must_plan = true;
}

static void members_changed(struct commit *c, uint64_t now_ms)
{
    c->must_plan = true;
    if (c->ask_ms == UINT64_MAX) {
        c->ask_ms = now_ms + ASK_MS;
    }
    commit_lead_members_changed(c, now_ms);
    commit_tick(c, now_ms);
}

void commit_state(struct commit *c, uint64_t now_ms, bool active, bool draining)
{
    commit_self(c)->active = active && c->options.has_disk;
    commit_self(c)->draining = draining && c->options.has_disk;
    if (active && !c->has_joined) {
        c->has_joined = true;
        c->asked = 0;
        c->ask_ms = c->is_unsure ? now_ms : c->ask_ms;
    }
    members_changed(c, now_ms);
}

void commit_sinks(struct commit *c, uint64_t now_ms,
        const struct shuffle_member_sink *sinks, size_t count)
{
    struct shuffle_member facts = *commit_self(c);

    facts.sinks = sinks;
    facts.sinks_count = count;
    shuffle_members_set(&c->own, &facts);
    members_changed(c, now_ms);
}

/* Another node may know a later keeper, also if this one was not reached. */
static void learn_epochs(
        struct commit *c, uint64_t now_ms, const struct shuffle_member *facts)
{
    const struct shuffle_member_epochs *known = &facts->epochs;

    c->is_wanted |=
            facts->live && known->is_waiting && !commit_is_silent(c, facts->id);
    if (known->is_known && known->epoch > c->keeper_epoch &&
            known->keeper != c->options.id) {
        c->keeper = known->keeper;
        c->keeper_epoch = known->epoch;
        c->has_changed = true;
        store_state(c, now_ms);
    }
}

void commit_member_changed(struct commit *c, uint64_t now_ms, uint64_t id)
{
    const struct shuffle_member_entry *entry =
            shuffle_members_find(c->members, id);

    if (c->options.has_disk && entry != NULL) {
        learn_epochs(c, now_ms, &entry->facts);
    }
    members_changed(c, now_ms);
}

void commit_want_record(
        struct commit *c, uint64_t now_ms, const struct control_commit *want)
{
    uint64_t leader = commit_leader(c);

    if (leader != 0) {
        commit_send(c, leader, want);
    }
    if (leader != c->options.id && c->unanswered_ms == 0) {
        c->unanswered_ms = now_ms;
    }
    commit_tick(c, now_ms);
}

void commit_want_outcome(struct commit *c, uint64_t now_ms, uint64_t epoch)
{
    commit_want_record(c, now_ms,
            &(struct control_commit){.step = CONTROL_WANT, .epoch = epoch});
}

void commit_want(struct commit *c, uint64_t now_ms, struct bytes stage,
        const struct shuffle_sink_id *sink)
{
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_cut_placement lost = {.stage = stage};
    const struct control_commit record = {.step = CONTROL_WANT,
            .places = &lost,
            .places_count = sink == NULL ? 0 : 1};

    if (sink != NULL) {
        shuffle_wire_put_sink(&w, sink);
        lost.sinks.packed = writer_bytes(&w);
    }
    commit_want_record(c, now_ms, &record);
}

/* --- time and state --- */

/* A node that has just joined may lack what was decided before. A leader of version 0.2
 * answers only then. */
static void ask_for_state(struct commit *c, uint64_t now_ms)
{
    uint64_t leader = commit_leader(c);

    c->ask_ms = UINT64_MAX;
    if (!c->has_joined || leader == 0 ||
            (!c->is_unsure && !commit_lacks_places(c))) {
        return;
    }
    if (leader == c->options.id) {
        c->is_wanted |= c->is_unsure; /* an election shows it */
    } else if (c->asked++ < ASKED_MAX || !c->is_unsure) {
        send_refusal(c, leader, 0);
        c->ask_ms = now_ms + ASK_MS;
    } else {
        confirm(c);
    }
}

/* What others learn of this node through gossip, which also reaches those that have no
 * connection to it. The keeper is that on disk; or the next one, which this node has
 * accepted. A disk that fails holds back only that there is no keeper: if the node forgot
 * that epoch, no other might know it. */
static void update_epochs(struct commit *c, uint64_t now_ms)
{
    struct shuffle_member_epochs *own = &commit_self(c)->epochs;
    bool has_next = c->accepted.text != NULL && c->keeper == 0 &&
                    c->accepted.keeper != 0 &&
                    c->accepted.epoch > c->keeper_epoch;

    if (c->is_storing && now_ms >= c->store_begun_ms + STORE_MAX_MS) {
        c->is_disk_failing = true;
    }
    if ((!c->has_changed && !c->is_storing) ||
            (c->is_disk_failing && (c->keeper != 0 || has_next))) {
        own->keeper = has_next ? c->accepted.keeper : c->keeper;
        own->epoch = has_next ? c->accepted.epoch : c->keeper_epoch;
    }
    if (commit_leader(c) == c->options.id) {
        c->unanswered_ms = 0;
    }
    own->can_lead = !c->is_disk_failing && !c->is_cut_off;
    own->is_waiting =
            c->unanswered_ms != 0 && now_ms >= c->unanswered_ms + UNANSWERED_MS;
}

/* WRITTEN waits for the disk of a node with sinks: the leader leaves their stages out. */
static void report_disk(struct commit *c, uint64_t now_ms)
{
    bool is_blocked = c->is_disk_failing && commit_self(c)->sinks_count > 0;
    uint64_t leader = commit_leader(c);
    const struct shuffle_member_entry *entry = commit_find_node(c, leader);

    if (is_blocked ? now_ms >= c->disk_ms : c->disk_ms != 0) {
        c->disk_ms = is_blocked ? now_ms + DISK_MS : 0;
        if (entry != NULL && entry->facts.epochs.is_known) {
            send_blocked(c, leader);
        }
    }
}

void commit_tick(struct commit *c, uint64_t now_ms)
{
    if (!c->options.has_disk) {
        return;
    }
    store_state(c, now_ms);
    update_epochs(c, now_ms);
    report_disk(c, now_ms);
    commit_lead_tick(c, now_ms);
    if (now_ms >= c->waiting_ms) {
        c->waiting_ms = now_ms + WAITING_MS;
        commit_waiting_update(c, now_ms);
    }
    if (now_ms >= c->ask_ms) {
        ask_for_state(c, now_ms);
    }
    if (now_ms >= c->sign_ms) {
        c->sign_ms = now_ms + SIGN_MS;
        send_blocked(c, c->cut_by);
    }
}

static uint64_t earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

uint64_t commit_deadline_ms(const struct commit *c)
{
    uint64_t store_ms = c->is_storing    ? c->store_begun_ms + STORE_MAX_MS
                        : c->has_changed ? c->store_ms
                                         : UINT64_MAX;

    if (!c->options.has_disk) {
        return UINT64_MAX;
    }
    if (c->is_storing && c->is_disk_failing) {
        store_ms = UINT64_MAX;
    }
    return earlier(earlier(commit_lead_deadline_ms(c), store_ms), c->sign_ms);
}

bool commit_must_stay(const struct commit *c)
{
    return c->options.has_disk && c->keeper == c->options.id &&
           commit_leader(c) != 0 && commit_leader(c) != c->options.id;
}

bool commit_next(struct commit *c, struct commit_action *action)
{
    const struct commit_action *oldest = actions_pop(&c->actions);

    if (oldest != NULL) {
        *action = *oldest;
    }
    return oldest != NULL;
}

void commit_check(const struct commit *c)
{
    uint64_t head = commit_log_head(&c->log);

    assert(c->accepted.text == NULL || c->accepted.epoch == head + 1);
    assert(commit_compare_terms(c->accepted.term, c->promised) <= 0);
    assert(c->cut == 0 || c->epoch == head + 1);
    assert(c->cut_epoch <= head);
    for (size_t i = 1; i < c->log.count; i++) {
        assert(c->log.ranges[i - 1].last <= c->log.ranges[i].last);
    }
}
