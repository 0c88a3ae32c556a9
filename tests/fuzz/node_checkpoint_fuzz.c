/* Checkpoints of whole nodes under the faults of tests/sim/checkpoint/disturb.h, in an order
 * that the input chooses. The simulator checks its invariants after each step; at the end
 * all faults stop, and a checkpoint commits with all members.
 *
 * In half of the runs the checkpoint cores get made-up records in the name of any member,
 * with numbers near the valid ones. Outcomes may contradict then, but no core may fail or
 * exceed its bounds. */
#include "tests/sim/checkpoint/disturb.h"

enum {
    STEPS_MAX = 60,
    FAKE_PEER = 99,
    PEERS_MAX = 64, /* that a core may know */
};

struct fuzz {
    struct world *w;
    struct trouble trouble;
    struct control_memory memory;
    struct reader r;
    struct choices choices; /* from it */
    char text[CHECKPOINT_TEXT_BYTES];
    uint64_t ids[TAP_NODES_MAX + 1];
    uint64_t generations[TAP_NODES_MAX + 1];
    struct bytes stages[2];
    struct control_asked asked;
    struct shuffle_member_sink sinks[2];
    struct shuffle_cut_placement place;
    uint8_t packed[2 * SHUFFLE_SINK_BYTES];
};

/* --- made-up records --- */

/* A plausible number, or any. */
static uint64_t near(struct fuzz *f, uint64_t known)
{
    switch (fuzz_below(&f->r, 6)) {
    case 0:
        return fuzz_number(&f->r);
    case 1:
        return known + 1;
    case 2:
        return known - 1;
    default:
        return known;
    }
}

static uint64_t any_id(struct fuzz *f)
{
    uint64_t id = fuzz_below(&f->r, f->w->options.nodes + 1);

    return id == 0 ? FAKE_PEER : id;
}

static uint64_t generation_of(const struct fuzz *f, uint64_t id)
{
    return id == FAKE_PEER ? 1000 + id : world_generation(f->w, id);
}

static size_t some_members(struct fuzz *f)
{
    size_t mask = fuzz_below(&f->r, 256);
    size_t count = 0;

    for (uint64_t id = 1; id <= f->w->options.nodes; id++) {
        if ((mask >> id & 1) != 0) {
            f->ids[count] = id;
            f->generations[count++] = near(f, generation_of(f, id));
        }
    }
    if ((mask & 0x80) != 0) {
        f->ids[count] = FAKE_PEER;
        f->generations[count++] = 1000 + FAKE_PEER;
    }
    return count;
}

static void some_place(struct fuzz *f, struct control_announcement *a)
{
    struct writer w = writer_of(f->packed, sizeof(f->packed));
    struct shuffle_sink_id sink = {any_id(f), fuzz_number(&f->r), 1};

    shuffle_wire_put_sink(&w, &sink);
    f->place = (struct shuffle_cut_placement){.stage = disturb_stage(f->choices),
            .sinks = {.epoch = near(f, a->epoch), .packed = writer_bytes(&w)}};
    a->placements = &f->place;
    a->placements_count = 1;
}

static struct control_announcement made_up_announcement(struct fuzz *f, const struct checkpoint *to)
{
    struct control_announcement a = {.phase = (enum checkpoint_phase)fuzz_below(&f->r, 3),
            .epoch = near(f, to->epoch),
            .is_weft = fuzz_below(&f->r, 4) != 0,
            .leader = any_id(f),
            .left_ms = fuzz_number(&f->r)};

    a.generation = near(f, generation_of(f, a.leader));
    a.attempt = near(f, to->participant.attempt.attempt);
    a.checkpoint_id = near(f, checkpoint_attempt_id(a.leader, a.generation, a.epoch));
    a.min_watermark.is_set = fuzz_is(&f->r);
    a.min_watermark.ms = (int64_t)fuzz_number(&f->r);
    a.members = f->ids;
    a.generations = f->generations;
    a.members_count = some_members(f);
    f->stages[0] = disturb_stage(f->choices);
    a.rotate = f->stages;
    a.rotate_count = fuzz_below(&f->r, 2);
    f->asked = (struct control_asked){any_id(f), fuzz_number(&f->r)};
    a.asked = &f->asked;
    a.asked_count = fuzz_below(&f->r, 2);
    if (fuzz_is(&f->r)) {
        some_place(f, &a);
    }
    a.reason = bytes_text("it was not to be");
    a.missing = f->ids;
    a.missing_count = a.members_count;
    return a;
}

/* Written and read again: only valid records reach the cores. */
static void announce(struct fuzz *f, struct checkpoint *c, uint64_t at_us, uint64_t from)
{
    struct control_announcement a = made_up_announcement(f, c);
    uint64_t version = fuzz_is(&f->r) ? fuzz_number(&f->r) : 0;

    if (control_write_announcement(&a, f->text, sizeof(f->text)) == 0 &&
            control_read_announcement(&f->memory, bytes_text(f->text), &a)) {
        checkpoint_on_announcement(c, at_us, from, version, &a);
    }
}

static void acknowledge(struct fuzz *f, struct checkpoint *c, uint64_t at_us, uint64_t from)
{
    const struct control_announcement *attempt = &c->lead.attempt;
    struct control_ack ack = {.epoch = near(f, attempt->epoch),
            .ok = fuzz_is(&f->r),
            .is_weft = fuzz_below(&f->r, 4) != 0,
            .checkpoint_id = near(f, attempt->checkpoint_id),
            .leader = near(f, attempt->leader),
            .attempt = near(f, attempt->attempt),
            .sinks = f->sinks,
            .missing = f->ids};
    uint64_t version = fuzz_is(&f->r) ? fuzz_number(&f->r) : 0;

    ack.has_error = !ack.ok;
    ack.error = bytes_text("no");
    ack.local_watermark.is_set = fuzz_is(&f->r);
    ack.local_watermark.ms = (int64_t)fuzz_number(&f->r);
    f->sinks[0] =
            (struct shuffle_member_sink){disturb_stage(f->choices), fuzz_number(&f->r), false};
    ack.sinks_count = fuzz_below(&f->r, 2);
    ack.missing_count = some_members(f);
    if (control_write_ack(&ack, f->text, sizeof(f->text)) == 0 &&
            control_read_ack(&f->memory, bytes_text(f->text), &ack)) {
        checkpoint_on_ack(c, at_us, from, version, &ack);
    }
}

static void demand(struct fuzz *f, struct checkpoint *c, uint64_t at_us, uint64_t from)
{
    struct control_request request = {.why = (enum control_why)fuzz_below(&f->r, 8),
            .asked = fuzz_number(&f->r),
            .leader = any_id(f),
            .epoch = near(f, c->epoch),
            .stages = f->stages,
            .stages_count = fuzz_below(&f->r, 2)};

    request.generation = near(f, generation_of(f, request.leader));
    f->stages[0] = disturb_stage(f->choices);
    if (control_write_request(&request, f->text, sizeof(f->text)) == 0 &&
            control_read_request(&f->memory, bytes_text(f->text), &request)) {
        checkpoint_on_request(c, at_us, from, &request);
    }
}

static void tell_of(struct fuzz *f, struct checkpoint *c, uint64_t at_us, uint64_t from)
{
    uint8_t how = reader_u8(&f->r);
    struct checkpoint_member facts = {.id = from,
            .live = (how & 1) != 0,
            .active = (how & 2) != 0,
            .draining = (how & 4) != 0,
            .speaks_weft = (how & 8) != 0,
            .declared_dead = (how & 16) != 0};

    facts.generation = near(f, generation_of(f, facts.id));
    if ((how & 32) != 0) {
        checkpoint_member_gone(c, at_us, from);
    } else {
        checkpoint_member_changed(c, at_us, &facts);
    }
}

/* --- a run --- */

static void forge(struct fuzz *f)
{
    static void (*const fakes[])(struct fuzz *, struct checkpoint *, uint64_t, uint64_t) = {
            announce, announce, acknowledge, acknowledge, demand, tell_of};
    uint64_t to = 1 + fuzz_below(&f->r, f->w->options.nodes);
    uint64_t from = any_id(f);

    if (from != to && is_running(f->w, to)) {
        fakes[fuzz_below(&f->r, 6)](f, core(f->w, to), now_us(f->w, to), from);
        settle(f->w, to);
    }
}

static void step(struct fuzz *f)
{
    static const uint64_t ms[] = {0, 1, 10, 100, 500, 1000, 2000, 3500};
    size_t choice = fuzz_below(&f->r, f->w->has_forger ? 16 : 10);

    if (choice < 2) {
        world_run(f->w, ms[fuzz_below(&f->r, 8)]);
    } else if (choice < 10) {
        disturb_any(&f->trouble, f->choices);
    } else {
        forge(f);
    }
    world_run(f->w, 1);
    for (uint64_t id = 1; id <= f->w->options.nodes; id++) {
        if (!world_is_down(f->w, id)) {
            assert(core(f->w, id)->peers_count <= PEERS_MAX);
            assert(core(f->w, id)->requests.clients_count <= CHECKPOINT_CLIENTS_MAX);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz *f = xcalloc(1, sizeof(*f));
    uint64_t seed;

    fuzz_fail_aloud();
    f->r = reader_of(bytes_of(data, size));
    f->choices.input = &f->r;
    seed = reader_u8(&f->r);
    f->trouble = disturb_start(f->choices, seed, 2 + fuzz_below(&f->r, 3));
    f->w = f->trouble.w;
    f->w->has_forger = fuzz_is(&f->r);
    f->w->shares_ids = f->w->has_forger; /* no checks of published records */
    for (size_t i = 0; i < STEPS_MAX && fuzz_continues(&f->r); i++) {
        step(f);
    }
    if (!f->w->has_forger) {
        disturb_end(&f->trouble);
    }
    (void)tap_close(NULL);
    control_memory_close(&f->memory);
    free(f);
    return 0;
}
