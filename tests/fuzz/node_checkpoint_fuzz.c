/* Several checkpoint cores with faults in an order that the input chooses: nodes
 * are killed, paused between two actions, cut off, drained and restarted with or
 * without their disk; frames are lost, late and repeated. The harness asserts its
 * invariants after each step; at the end all faults stop, and a checkpoint commits
 * with all members.
 *
 * In half of the runs another node sends made-up records in the name of any member,
 * with numbers near the valid ones. Outcomes may contradict then, but no core may
 * fail or exceed its bounds. */
#include "tests/unit/node/checkpoint/faults.h"

enum {
    STEPS_MAX = 60,
    FAKE_PEER = 99,
    PEERS_MAX = 64, /* that a core may know */
};

struct fuzz {
    struct harness h;
    struct reader r;
    struct choices choices; /* from it */
    char text[CHECKPOINT_TEXT_BYTES];
    uint64_t ids[H_MEMBERS_MAX];
    uint64_t generations[H_MEMBERS_MAX];
    struct bytes stages[2];
    struct control_asked asked;
    struct shuffle_member_sink sinks[2];
    struct shuffle_cut_placement place;
    uint8_t packed[2 * SHUFFLE_SINK_BYTES];
};

static struct h_node *any_node(struct fuzz *f, size_t *i)
{
    *i = fuzz_below(&f->r, f->h.nodes_count);
    return f->h.nodes[*i];
}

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
    size_t i = fuzz_below(&f->r, f->h.nodes_count + 1);

    return i < f->h.nodes_count ? f->h.nodes[i]->id : FAKE_PEER;
}

static uint64_t generation_of(const struct fuzz *f, uint64_t id)
{
    for (size_t i = 0; i < f->h.nodes_count; i++) {
        if (f->h.nodes[i]->id == id) {
            return f->h.nodes[i]->generation;
        }
    }
    return 1000 + id;
}

static size_t some_members(struct fuzz *f)
{
    size_t mask = fuzz_below(&f->r, 256);
    size_t count = 0;

    for (size_t i = 0; i < f->h.nodes_count; i++) {
        if ((mask >> i & 1) != 0) {
            f->ids[count] = f->h.nodes[i]->id;
            f->generations[count++] = near(f, f->h.nodes[i]->generation);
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
    f->place = (struct shuffle_cut_placement){.stage = fault_stage(f->choices),
            .sinks = {near(f, a->epoch), writer_bytes(&w)}};
    a->places = &f->place;
    a->places_count = 1;
}

static struct control_announcement made_up_announcement(
        struct fuzz *f, const struct h_node *to)
{
    struct control_announcement a = {
            .phase = (enum control_phase)fuzz_below(&f->r, 3),
            .epoch = near(f, to->cp.epoch),
            .is_weft = fuzz_below(&f->r, 4) != 0,
            .leader = any_id(f),
            .left_ms = fuzz_number(&f->r)};

    a.generation = near(f, generation_of(f, a.leader));
    a.attempt = near(f, to->cp.participant.attempt.attempt);
    a.checkpoint_id =
            near(f, checkpoint_attempt_id(a.leader, a.generation, a.epoch));
    a.min_watermark.is_set = fuzz_is(&f->r);
    a.min_watermark.ms = (int64_t)fuzz_number(&f->r);
    a.members = f->ids;
    a.generations = f->generations;
    a.members_count = some_members(f);
    f->stages[0] = fault_stage(f->choices);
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
static void announce(struct fuzz *f)
{
    size_t i;
    struct h_node *n = any_node(f, &i);
    struct control_announcement a = made_up_announcement(f, n);
    uint64_t from = any_id(f);
    uint64_t version = fuzz_is(&f->r) ? fuzz_number(&f->r) : 0;

    if (h_runs(n) && from != n->id &&
            control_write_announcement(&a, f->text, sizeof(f->text)) == 0 &&
            control_read_announcement(&f->h.memory, bytes_text(f->text), &a)) {
        h_announce(&f->h, i, from, version, a);
    }
}

static void acknowledge(struct fuzz *f)
{
    size_t i;
    struct h_node *n = any_node(f, &i);
    const struct control_announcement *attempt = &n->cp.lead.attempt;
    struct control_ack ack = {.epoch = near(f, attempt->epoch),
            .ok = fuzz_is(&f->r),
            .is_weft = fuzz_below(&f->r, 4) != 0,
            .checkpoint_id = near(f, attempt->checkpoint_id),
            .leader = near(f, attempt->leader),
            .attempt = near(f, attempt->attempt),
            .sinks = f->sinks,
            .missing = f->ids};
    uint64_t from = any_id(f);
    uint64_t version = fuzz_is(&f->r) ? fuzz_number(&f->r) : 0;

    ack.has_error = !ack.ok;
    ack.error = bytes_text("no");
    ack.local_watermark.is_set = fuzz_is(&f->r);
    ack.local_watermark.ms = (int64_t)fuzz_number(&f->r);
    f->sinks[0] = (struct shuffle_member_sink){
            fault_stage(f->choices), fuzz_number(&f->r), false};
    ack.sinks_count = fuzz_below(&f->r, 2);
    ack.missing_count = some_members(f);
    if (h_runs(n) && from != n->id &&
            control_write_ack(&ack, f->text, sizeof(f->text)) == 0 &&
            control_read_ack(&f->h.memory, bytes_text(f->text), &ack)) {
        h_ack(&f->h, i, from, version, ack);
    }
}

static void demand(struct fuzz *f)
{
    size_t i;
    struct h_node *n = any_node(f, &i);
    struct control_request request = {
            .why = (enum control_why)fuzz_below(&f->r, 8),
            .asked = fuzz_number(&f->r),
            .leader = any_id(f),
            .epoch = near(f, n->cp.epoch),
            .stages = f->stages,
            .stages_count = fuzz_below(&f->r, 2)};
    uint64_t from = any_id(f);

    request.generation = near(f, generation_of(f, request.leader));
    f->stages[0] = fault_stage(f->choices);
    if (h_runs(n) && from != n->id &&
            control_write_request(&request, f->text, sizeof(f->text)) == 0 &&
            control_read_request(&f->h.memory, bytes_text(f->text), &request)) {
        h_requested(&f->h, i, from, &request);
    }
}

static void tell_of(struct fuzz *f)
{
    size_t i;
    struct h_node *n = any_node(f, &i);
    uint8_t how = reader_u8(&f->r);
    struct checkpoint_member facts = {.id = any_id(f),
            .live = (how & 1) != 0,
            .active = (how & 2) != 0,
            .draining = (how & 4) != 0,
            .speaks_weft = (how & 8) != 0,
            .declared_dead = (how & 16) != 0};

    facts.generation = near(f, generation_of(f, facts.id));
    if (!h_runs(n) || facts.id == n->id) {
        return;
    }
    if ((how & 32) != 0) {
        checkpoint_member_gone(&n->cp, f->h.now_us, facts.id);
        h_drain(&f->h, i);
    } else {
        h_member_changed(&f->h, i, facts);
    }
}

/* --- a run --- */

static void step(struct fuzz *f)
{
    static void (*const fakes[])(struct fuzz *) = {
            announce, announce, acknowledge, acknowledge, demand, tell_of};
    static const uint64_t ms[] = {0, 1, 10, 100, 500, 1000, 2000, 2500};
    size_t choice = fuzz_below(&f->r, f->h.has_fake_records ? 16 : 10);

    if (choice < 2) {
        h_run(&f->h, ms[fuzz_below(&f->r, 8)]);
    } else if (choice < 10) {
        fault_any(&f->h, f->choices);
    } else {
        fakes[choice - 10](f);
    }
    h_run(&f->h, 1);
}

static void assert_bounds(const struct harness *h)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        const struct h_node *n = h->nodes[i];

        if (n->is_up) {
            checkpoint_check(&n->cp);
            assert(n->cp.peers_count <= PEERS_MAX);
            assert(n->cp.clients_count <= CHECKPOINT_CLIENTS_MAX);
        }
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    fuzz_fail_aloud();
    f->r = reader_of(bytes_of(data, size));
    f->choices.input = &f->r;
    h_init(&f->h, reader_u8(&f->r));
    f->h.has_fake_records = fuzz_is(&f->r);
    f->h.is_watched = !f->h.has_fake_records;
    fault_start(&f->h, f->choices, 2 + fuzz_below(&f->r, 3));
    for (size_t i = 0; i < STEPS_MAX && fuzz_goes_on(&f->r); i++) {
        step(f);
        assert_bounds(&f->h);
    }
    if (!f->h.has_fake_records) {
        fault_end(&f->h);
    }
    h_close(&f->h);
    free(f);
    return 0;
}
