/* Fuzz target of a small cluster: gossip cores and a network, with events in an
 * order that the input chooses.
 *
 * Nodes write and delete keys, rounds pass, datagrams are lost, delayed and
 * delivered twice, nodes restart and clocks stand still. After each step every
 * core checks itself, and
 *
 *   - what is known of a generation is what that generation wrote
 *   - no copy returns to an older version of a key
 *   - the keys of other nodes stay within their memory bound
 *
 * At the end the network is healed, and all nodes agree on every key. In half
 * of the runs an attacker sends messages of every type, valid and invented.
 * Then copies may hold anything, but each node's own state stays its own. */
#include <stdio.h>
#include <string.h>

#include "gossip/gossip.h"
#include "tests/fuzz/fuzz.h"
#include "tests/unit/gossip/calls.h"

enum {
    NODES = 3,
    KEYS = 6,
    STEPS_MAX = 200,
    QUEUE_MAX = 24,
    WRITES_MAX = 600,
    LIVES_MAX = 16,
    INTERVAL_MS = 500,
    HEAL_ROUNDS = 14, /* ten intervals and two seconds */
    DEAD_GRACE_MS = 30000,
    TOMBSTONE_GRACE_MS = 4000,
    MEMBERS_MAX = 24,
    REMOTE_MAX = 64 << 10,
    VALUE_BYTES = 9000,
};

struct sent {
    struct addr from;
    struct addr to;
    size_t size;
    uint8_t bytes[GOSSIP_DATAGRAM_BYTES];
};

/* What a generation of a node wrote, by version. */
struct write {
    size_t node;
    uint64_t generation;
    uint64_t version;
    unsigned key;
    unsigned value;
    enum kv_status status;
};

/* The newest version of a key that a core has seen of another generation. */
struct seen {
    uint64_t generation;
    uint64_t versions[KEYS];
};

struct core {
    struct gossip g;
    bool is_up;
    uint64_t generation;
    struct seen seen[NODES][LIVES_MAX];
};

struct fuzz {
    struct reader r;
    struct core cores[NODES];
    struct sent *queue[QUEUE_MAX];
    size_t queue_count;
    struct write writes[WRITES_MAX];
    size_t writes_count;
    unsigned values; /* number of writes */
    uint64_t now_ms;
    bool has_stranger;
    struct gossip_encoder encoder;
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
    char name[32];
    char value[VALUE_BYTES];
};

static struct addr addr_of(size_t node)
{
    return addr_ipv4(10, 0, 0, (uint8_t)(1 + node), 7946);
}

static struct bytes key_of(unsigned key)
{
    static const char *const keys[KEYS] = {
            "a", "b", "node:state", "shuffle:addr", "longer than the others are", "\xe2\x82\xac"};

    return bytes_text(keys[key]);
}

/* Some values are long, so that deltas need several blocks and datagrams. */
static struct bytes value_of(struct fuzz *f, unsigned value)
{
    size_t size = (size_t)snprintf(f->value, VALUE_BYTES, "%u", value);

    if (value % 5 == 4) {
        for (size_t i = size; i < VALUE_BYTES; i++) {
            f->value[i] = (char)('a' + i * i * value % 26);
        }
        size = VALUE_BYTES - 1;
    }
    return bytes_of(f->value, size);
}

/* --- generations --- */

static void start(struct fuzz *f, size_t node)
{
    struct core *core = &f->cores[node];
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct addr others[NODES];
    char name[32];

    (void)snprintf(name, sizeof(name), "node-%zu", 1 + node);
    core->generation += 10;
    o.cluster = bytes_text("weft");
    o.self = (struct gossip_id){
            .node_id = bytes_text(name), .generation = core->generation, .addr = addr_of(node)};
    o.protocol = (enum gossip_protocol)fuzz_below(&f->r, 3);
    o.dead_grace_ms = DEAD_GRACE_MS;
    o.tombstone_grace_ms = TOMBSTONE_GRACE_MS;
    o.members_max = MEMBERS_MAX;
    o.value_max_bytes = VALUE_BYTES;
    o.node_state_max_bytes = 32 << 10;
    o.remote_max_bytes = REMOTE_MAX;
    o.seed = core->generation + node;
    assert(gossip_init(&core->g, &o, f->now_ms, NULL) == 0);
    for (size_t i = 0; i < NODES; i++) {
        others[i] = addr_of(i);
    }
    gossip_seeds(&core->g, others, NODES);
    memset(core->seen, 0, sizeof(core->seen));
    core->is_up = true;
}

static void stop(struct fuzz *f, size_t node)
{
    if (f->cores[node].is_up) {
        gossip_close(&f->cores[node].g);
        f->cores[node].is_up = false;
    }
}

/* --- invariants --- */

static const struct write *find_write(
        const struct fuzz *f, size_t node, uint64_t generation, uint64_t version)
{
    for (size_t i = 0; i < f->writes_count; i++) {
        const struct write *w = &f->writes[i];

        if (w->node == node && w->generation == generation && w->version == version) {
            return w;
        }
    }
    return NULL;
}

static struct seen *seen_of(struct core *core, size_t node, uint64_t generation)
{
    for (size_t i = 0; i < LIVES_MAX; i++) {
        struct seen *seen = &core->seen[node][i];

        if (seen->generation == 0 || seen->generation == generation) {
            seen->generation = generation;
            return seen;
        }
    }
    return &core->seen[node][0];
}

static void assert_written(struct fuzz *f, const struct write *w, const struct kv_entry *e)
{
    assert(w != NULL);
    assert(bytes_equal(e->node.key, key_of(w->key)));
    assert(e->status == w->status);
    assert(e->status == KV_DELETE || bytes_equal(e->value, value_of(f, w->value)));
}

static void check_known_copy(
        struct fuzz *f, struct core *core, size_t node, const struct gossip_member *m)
{
    struct seen *seen = seen_of(core, node, m->id.generation);

    for (const struct kv_entry *e = kv_state_first_newer(&m->state, 0); e != NULL; e = e->after) {
        const struct write *w = find_write(f, node, m->id.generation, e->version);

        assert_written(f, w, e);
        assert(seen->generation != m->id.generation || e->version >= seen->versions[w->key]);
        seen->versions[w->key] = e->version;
    }
}

/* Checks the copies that a core has of all nodes. */
static void check_core(struct fuzz *f, struct core *core)
{
    gossip_check(&core->g);
    assert(core->g.members.count <= MEMBERS_MAX + 1);
    assert(core->g.remote_budget.used_bytes <= REMOTE_MAX);
    for (size_t i = 0; i < core->g.members.count; i++) {
        const struct gossip_member *m = core->g.members.list[i];

        if (!m->is_self && f->has_stranger) {
            continue;
        }
        for (size_t node = 0; node < NODES; node++) {
            struct addr addr = addr_of(node);

            if (addr_equal(&m->id.addr, &addr)) {
                check_known_copy(f, core, node, m);
            }
        }
    }
}

/* --- the network --- */

static void send(
        struct fuzz *f, const struct addr *from, const struct addr *to, struct bytes datagram)
{
    struct sent *sent;

    if (f->queue_count == QUEUE_MAX) {
        return;
    }
    sent = malloc(sizeof(*sent));
    assert(sent != NULL && datagram.size <= GOSSIP_DATAGRAM_BYTES);
    sent->from = *from;
    sent->to = *to;
    sent->size = datagram.size;
    memcpy(sent->bytes, datagram.data, datagram.size);
    f->queue[f->queue_count++] = sent;
}

static void drain(struct fuzz *f, size_t node)
{
    struct core *core = &f->cores[node];
    struct addr from = addr_of(node);
    struct gossip_action action;

    while (gossip_next(&core->g, &action)) {
        if (action.kind == GOSSIP_SEND) {
            send(f, &from, &action.to, action.datagram);
        } else {
            fuzz_touch(action.member->id.node_id);
        }
    }
    check_core(f, core);
}

static void receive(struct fuzz *f, const struct addr *from, size_t node, struct bytes b)
{
    uint8_t *copy = fuzz_copy(b);

    gossip_receive(&f->cores[node].g, f->now_ms, from, bytes_of(copy, b.size));
    free(copy);
    drain(f, node);
}

static void deliver(struct fuzz *f, size_t i, bool stays)
{
    struct sent *sent = f->queue[i];

    if (!stays) {
        memmove(&f->queue[i], &f->queue[i + 1], (--f->queue_count - i) * sizeof(f->queue[0]));
    }
    for (size_t node = 0; node < NODES; node++) {
        struct addr addr = addr_of(node);

        if (f->cores[node].is_up && addr_equal(&addr, &sent->to)) {
            receive(f, &sent->from, node, bytes_of(sent->bytes, sent->size));
        }
    }
    if (!stays) {
        free(sent);
    }
}

static void deliver_all(struct fuzz *f)
{
    for (size_t i = 0; i < 200 && f->queue_count > 0; i++) {
        deliver(f, 0, false);
    }
}

/* --- actions of nodes --- */

/* The version of the write, or 0 if it was a no-op. */
static void note_write(struct fuzz *f, size_t node, unsigned key, unsigned value)
{
    const struct kv_state *state = &f->cores[node].g.self->state;
    const struct kv_entry *e = kv_test_entry(state, key_of(key));

    if (e != NULL && e->version == state->max_version &&
            find_write(f, node, f->cores[node].generation, e->version) == NULL) {
        assert(f->writes_count < WRITES_MAX);
        f->writes[f->writes_count++] =
                (struct write){node, f->cores[node].generation, e->version, key, value, e->status};
    }
}

/* The present value of a key, for a change that keeps it. */
static unsigned value_now(struct fuzz *f, size_t node, unsigned key)
{
    const struct kv_entry *e = kv_test_entry(&f->cores[node].g.self->state, key_of(key));
    const struct write *w =
            e == NULL ? NULL : find_write(f, node, f->cores[node].generation, e->version);

    return w == NULL ? 0 : w->value;
}

static void change_key(struct fuzz *f, size_t node)
{
    struct gossip *g = &f->cores[node].g;
    unsigned key = (unsigned)fuzz_below(&f->r, KEYS);
    unsigned value = value_now(f, node, key);

    switch (fuzz_below(&f->r, 5)) {
    case 0:
    case 1:
        value = f->values++;
        (void)gossip_kv_set(g, key_of(key), value_of(f, value), NULL);
        break;
    case 2:
        value = f->values++;
        (void)gossip_kv_set_with_ttl(g, f->now_ms, key_of(key), value_of(f, value), NULL);
        break;
    case 3:
        (void)gossip_kv_delete(g, f->now_ms, key_of(key), NULL);
        break;
    case 4:
        (void)gossip_test_delete_after_ttl(g, f->now_ms, key_of(key));
        break;
    }
    note_write(f, node, key, value);
    drain(f, node);
}

/* Records the tombstones above `version`, which a node has written for its expired entries. */
static void note_expired(struct fuzz *f, size_t node, uint64_t version)
{
    for (unsigned key = 0; key < KEYS; key++) {
        const struct kv_entry *e = kv_test_entry(&f->cores[node].g.self->state, key_of(key));

        if (e != NULL && e->version > version) {
            assert(f->writes_count < WRITES_MAX);
            f->writes[f->writes_count++] =
                    (struct write){node, f->cores[node].generation, e->version, key, 0, KV_DELETE};
        }
    }
}

/* Advances the time of all nodes; some may be paused. */
static void advance_time(struct fuzz *f, uint64_t ms, size_t asleep)
{
    f->now_ms += ms;
    for (size_t node = 0; node < NODES; node++) {
        if (f->cores[node].is_up && node != asleep) {
            uint64_t version = f->cores[node].g.self->state.max_version;

            gossip_tick(&f->cores[node].g, f->now_ms);
            note_expired(f, node, version);
            drain(f, node);
        }
    }
}

/* --- invented messages --- */

static struct gossip_id any_id(struct fuzz *f)
{
    size_t node = fuzz_below(&f->r, NODES + 2);
    uint64_t generation = node < NODES ? f->cores[node].generation : fuzz_number(&f->r);

    if (node == NODES + 1) {
        node = fuzz_below(&f->r, 256); /* more than members_max */
    }
    if (fuzz_below(&f->r, 8) == 0) {
        generation += fuzz_number(&f->r);
    }
    (void)snprintf(f->name, sizeof(f->name), "node-%zu", 1 + node);
    return (struct gossip_id){.node_id = bytes_text(f->name),
            .generation = generation,
            .addr = addr_of(fuzz_below(&f->r, 8) == 0 ? fuzz_below(&f->r, 4) : node)};
}

static void make_up_digest(struct fuzz *f)
{
    for (size_t n = fuzz_below(&f->r, 5); n > 0; n--) {
        struct gossip_digest_entry digest_entry = {.id = any_id(f),
                .heartbeat = fuzz_number(&f->r),
                .last_gc = fuzz_number(&f->r),
                .max_version = fuzz_number(&f->r)};

        (void)gossip_encode_digest_entry(&f->encoder, &digest_entry);
    }
}

static void make_up_entries(struct fuzz *f, uint64_t version)
{
    for (size_t n = fuzz_below(&f->r, 5); n > 0; n--) {
        struct gossip_entry entry = {.key = key_of((unsigned)fuzz_below(&f->r, KEYS)),
                .value = value_of(f, reader_u8(&f->r)),
                .status = (enum kv_status)fuzz_below(&f->r, 3)};
        uint64_t step = fuzz_number(&f->r);

        if (step == 0 || step > UINT64_MAX - version) {
            continue;
        }
        version += step;
        entry.version = version;
        (void)gossip_encode_entry(&f->encoder, &entry);
    }
}

static void make_up_delta(struct fuzz *f)
{
    for (size_t n = fuzz_below(&f->r, 4); n > 0; n--) {
        struct gossip_id id = any_id(f);
        uint64_t last_gc = fuzz_number(&f->r);
        uint64_t from = fuzz_is(&f->r) ? 0 : fuzz_number(&f->r);

        if (!gossip_encode_node(&f->encoder, &id, last_gc, from)) {
            return;
        }
        if (fuzz_below(&f->r, 4) == 0) {
            (void)gossip_encode_max_version(&f->encoder, fuzz_number(&f->r));
        } else {
            make_up_entries(f, fuzz_is(&f->r) ? from : 0);
        }
    }
}

static void send_invented(struct fuzz *f)
{
    enum gossip_version version = (enum gossip_version)fuzz_below(&f->r, 2);
    enum gossip_type type = (enum gossip_type)fuzz_below(&f->r, 4);
    size_t node = fuzz_below(&f->r, NODES);
    struct addr from = addr_of(fuzz_below(&f->r, NODES + 2));

    gossip_encode_begin(&f->encoder, version, type,
            bytes_text(fuzz_below(&f->r, 8) == 0 ? "other" : "weft"), f->datagram);
    if (type == GOSSIP_SYN || type == GOSSIP_SYN_ACK) {
        make_up_digest(f);
    }
    if (type == GOSSIP_SYN_ACK || type == GOSSIP_ACK) {
        if (gossip_encode_delta(&f->encoder) > 0) {
            make_up_delta(f);
        }
    }
    if (f->cores[node].is_up) {
        receive(f, &from, node, gossip_encode_finish(&f->encoder));
    }
}

/* --- a run --- */

static void step_of(struct fuzz *f, size_t node)
{
    switch (fuzz_below(&f->r, 4)) {
    case 0:
    case 1:
        change_key(f, node);
        break;
    case 2: {
        struct addr to = addr_of(fuzz_below(&f->r, NODES));

        (void)gossip_test_send_syn(&f->cores[node].g, f->now_ms, &to);
        drain(f, node);
        break;
    }
    case 3:
        stop(f, node);
        break;
    }
}

static void step(struct fuzz *f)
{
    static const uint64_t ms[] = {0, 1, 100, 499, 500, 501, 5000, 20000};
    size_t node = fuzz_below(&f->r, NODES);

    switch (fuzz_below(&f->r, f->has_stranger ? 10 : 6)) {
    case 0:
    case 1:
        if (f->cores[node].is_up) {
            step_of(f, node);
        } else if (f->cores[node].generation < 10 * LIVES_MAX) {
            start(f, node);
        }
        break;
    case 2:
        advance_time(f, ms[fuzz_below(&f->r, 8)], fuzz_below(&f->r, 2 * NODES));
        break;
    case 3:
        if (f->queue_count > 0) {
            deliver(f, fuzz_below(&f->r, f->queue_count), fuzz_is(&f->r));
        }
        break;
    case 4:
        deliver_all(f);
        break;
    case 5:
        if (f->queue_count > 0) { /* the latest reply is lost */
            free(f->queue[--f->queue_count]);
        }
        break;
    default:
        send_invented(f);
        break;
    }
}

static bool is_copy_of(const struct gossip_member *owner, const struct gossip_member *copy)
{
    struct bytes all = bytes_of("", 0);

    if (copy->state.max_version != owner->state.max_version) {
        return false;
    }
    for (const struct kv_entry *e = kv_state_first(&owner->state, all); e != NULL;
            e = kv_state_next(e, all)) {
        const struct kv_entry *known = kv_state_get(&copy->state, e->node.key);

        if (known == NULL || !bytes_equal(known->value, e->value)) {
            return false;
        }
    }
    return true;
}

static bool are_all_equal(const struct fuzz *f)
{
    for (size_t of = 0; of < NODES; of++) {
        const struct gossip_member *owner = f->cores[of].g.self;

        for (size_t at = 0; at < NODES; at++) {
            const struct gossip_member *copy =
                    gossip_members_find(&f->cores[at].g.members, &owner->id);

            if (copy == NULL || (at != of && !copy->is_live) || !is_copy_of(owner, copy)) {
                return false;
            }
        }
    }
    return true;
}

static void heal(struct fuzz *f)
{
    for (size_t node = 0; node < NODES; node++) {
        if (!f->cores[node].is_up) {
            start(f, node);
        }
    }
    for (int i = 0; i < HEAL_ROUNDS && !are_all_equal(f); i++) {
        advance_time(f, INTERVAL_MS, NODES);
        deliver_all(f);
    }
    assert(are_all_equal(f));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    gossip_encoder_init(&f->encoder);
    f->r = reader_of(bytes_of(data, size));
    f->has_stranger = fuzz_is(&f->r);
    f->now_ms = 1000;
    for (size_t node = 0; node < NODES; node++) {
        start(f, node);
    }
    for (size_t i = 0; i < STEPS_MAX && fuzz_continues(&f->r); i++) {
        step(f);
    }
    if (!f->has_stranger) {
        heal(f);
    }
    for (size_t node = 0; node < NODES; node++) {
        stop(f, node);
    }
    while (f->queue_count > 0) {
        free(f->queue[--f->queue_count]);
    }
    gossip_encoder_close(&f->encoder);
    free(f);
    return 0;
}
