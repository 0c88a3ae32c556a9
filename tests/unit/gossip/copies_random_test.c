/* Random exchanges of one member's keys, while keys are deleted and collected.
 * No copy ever shows a state that did not exist, and at the end all copies are
 * equal. */
#include "tests/repeat.h"
#include "tests/unit/gossip/fixture.h"

enum {
    RUNS = 14,
    SEASONS = 30,
    WRITES = 6, /* fewer in each */
    COPIES = 5, /* without the owner, which is node 1 */
    KEYS = 24,
    VALUE_BYTES = 8000, /* at most eight fit into a datagram */
    VERSIONS_MAX = SEASONS * WRITES,
    GRACE_MS = 10000,
    MEETINGS = 12, /* between each two nodes at the end */
};

/* The owner's writes: one key per version, from 1 on. */
struct past {
    size_t key[VERSIONS_MAX];
    bool is_set[VERSIONS_MAX];
    uint64_t count;
};

struct run {
    struct world w;
    struct past past;
    bool is_awake[1 + COPIES];
    size_t value_bytes;
    size_t keys; /* keys in use */
    struct prng prng;
};

static uint64_t below(struct run *r, uint64_t bound)
{
    return prng_below(&r->prng, bound);
}

static struct gossip *node_at(struct run *r, size_t i)
{
    return &r->w.nodes[i]->g;
}

static const struct kv_state *copy_at(struct run *r, size_t i)
{
    const struct gossip_member *m = member_of(node_at(r, i), 1);

    return m == NULL ? NULL : &m->state;
}

static const char *name_of(size_t key, char text[static 16])
{
    (void)snprintf(text, 16, "key-%02zu", key);
    return text;
}

static void note(struct run *r, size_t key, bool is_set)
{
    struct past *past = &r->past;

    assert_true(past->count + 1 < VERSIONS_MAX);
    past->count++;
    past->key[past->count] = key;
    past->is_set[past->count] = is_set;
    assert_int_equal(copy_at(r, 0)->max_version, past->count);
}

/* The version of a key's latest change, which may be a deletion; 0: none. */
static uint64_t latest_of(const struct past *past, size_t key)
{
    uint64_t version = past->count;

    while (version > 0 && past->key[version] != key) {
        version--;
    }
    return version;
}

/* A copy is complete for all keys that did not change after its max_version, or
 * after its last_gc if that is higher: it may lack some of them, but shows none
 * that was deleted by then. Keys that changed later may be missing or old,
 * because they are sent with their new version. */
static void check_copy(struct run *r, const struct kv_state *copy)
{
    bool is_below = copy->max_version < copy->last_gc_version;
    uint64_t version = is_below ? copy->last_gc_version : copy->max_version;

    for (size_t key = 0; key < KEYS; key++) {
        char name[16];
        const struct kv_entry *e = kv_state_get(copy, bytes_text(name_of(key, name)));
        uint64_t latest = latest_of(&r->past, key);

        if (latest > version || (e == NULL && is_below)) {
            continue;
        }
        assert_int_equal(e != NULL ? e->version : 0, r->past.is_set[latest] ? latest : 0);
    }
}

static void check_all(struct run *r)
{
    for (size_t i = 0; i < r->w.count; i++) {
        if (copy_at(r, i) != NULL) {
            check_copy(r, copy_at(r, i));
        }
        gossip_check(node_at(r, i));
        r->w.nodes[i]->log_count = 0;
    }
}

static void write_key(struct run *r)
{
    char value[VALUE_BYTES + 1] = "";
    size_t key = (size_t)below(r, r->keys);
    struct gossip *owner = node_at(r, 0);
    char name[16];

    (void)name_of(key, name);
    if (r->past.is_set[latest_of(&r->past, key)] && below(r, 2) == 0) {
        assert_int_equal(gossip_kv_delete(owner, r->w.now_ms, bytes_text(name), NULL), 0);
        note(r, key, false);
        return;
    }
    /* A unique text, so that no write is a no-op. */
    for (size_t i = 0; i < r->value_bytes; i++) {
        value[i] = (char)('a' + below(r, 26));
    }
    set(owner, name, value);
    note(r, key, true);
}

/* A round whose datagrams are lost; it collects tombstones. */
static void pass_time(struct run *r)
{
    r->w.now_ms += below(r, 2 * GRACE_MS);
    r->w.is_cut = true;
    for (size_t i = 0; i < r->w.count; i++) {
        tick(&r->w, node_at(r, i), r->w.now_ms);
    }
    r->w.is_cut = false;
}

/* An exchange between two running nodes; others are paused. */
static void exchange_with_random_peer(struct run *r)
{
    size_t a = (size_t)below(r, r->w.count);
    size_t b = (size_t)below(r, r->w.count);

    if (a != b && r->is_awake[a] && r->is_awake[b]) {
        exchange(&r->w, node_at(r, a), node_at(r, b));
    }
}

static void resume_some(struct run *r)
{
    for (size_t i = 0; i < r->w.count; i++) {
        r->is_awake[i] = below(r, 2) == 0;
    }
}

static void begin(struct run *r, uint64_t seed)
{
    struct gossip_options o = reference_options();

    *r = (struct run){.w = {.now_ms = 1000}};
    prng_init(&r->prng, seed);
    /* Many large keys, which need several datagrams; or few keys, so that the
     * last change is often a deletion. */
    r->value_bytes = seed % 16 == 0 ? VALUE_BYTES : 16;
    r->keys = seed % 16 == 0 ? KEYS : 3;
    o.tombstone_grace_ms = GRACE_MS;
    /* Exchanges are too rare for the owner to be live, but nodes must advertise
     * it. */
    o.phi.max_interval_ms = 3600 * 1000;
    for (size_t i = 0; i <= COPIES; i++) {
        (void)world_add(&r->w, i + 1, o);
    }
    for (size_t i = 1; i <= COPIES; i++) {
        exchange(&r->w, node_at(r, 0), node_at(r, i));
    }
    r->past.count = copy_at(r, 0)->max_version;
    assert_int_equal(r->past.count, 0);
}

static void exchange_some(struct run *r)
{
    resume_some(r);
    for (uint64_t left = below(r, 8); left > 0; left--) {
        exchange_with_random_peer(r);
        check_all(r);
    }
}

/* Some nodes get the latest writes, time passes, and others exchange before the
 * owner writes again. */
static void run_random_steps(struct run *r)
{
    for (size_t i = 0; i < SEASONS; i++) {
        for (uint64_t left = below(r, WRITES); left > 0; left--) {
            write_key(r);
        }
        exchange_some(r);
        pass_time(r);
        exchange_some(r);
    }
}

/* All nodes from `first` on exchange with each other, and nothing else
 * happens. */
static void exchange_with_all(struct run *r, size_t first)
{
    for (size_t i = 0; i < MEETINGS; i++) {
        for (size_t a = first; a < r->w.count; a++) {
            for (size_t b = first; b < r->w.count; b++) {
                if (a != b) {
                    exchange(&r->w, node_at(r, a), node_at(r, b));
                    check_all(r);
                }
            }
        }
    }
}

/* Without the owner: true if a copy has reached every last_gc, and so can bring
 * all others up to date. */
static bool best_version(struct run *r, uint64_t *version)
{
    uint64_t last_gc = 0;

    *version = 0;
    for (size_t i = 1; i < r->w.count; i++) {
        const struct kv_state *copy = copy_at(r, i);

        *version = copy->max_version > *version ? copy->max_version : *version;
        last_gc = copy->last_gc_version > last_gc ? copy->last_gc_version : last_gc;
    }
    return *version >= last_gc;
}

static void assert_all_at(struct run *r, uint64_t version)
{
    for (size_t i = 1; i < r->w.count; i++) {
        assert_int_equal(copy_at(r, i)->max_version, version);
    }
}

TEST(random_copies_are_older_states_and_converge)
{
    struct seeds s = seeds_from(1, RUNS);
    struct run *r = calloc(1, sizeof(*r));
    size_t without_owner = 0;
    size_t resets = 0;

    assert_non_null(r);
    while (seeds_next(&s)) {
        uint64_t best;

        begin(r, s.seed);
        run_random_steps(r);
        if (best_version(r, &best)) {
            without_owner++;
            exchange_with_all(r, 1);
            assert_all_at(r, best);
        }
        exchange_with_all(r, 0);
        assert_all_at(r, r->past.count);
        for (size_t i = 0; i < r->w.count; i++) {
            resets += node_at(r, i)->counters.resets;
        }
        world_close(&r->w);
    }
    free(r);
    print_message("%zu runs ended without the owner too; %zu resets\n", without_owner, resets);
    assert_true(s.is_replay || (without_owner > RUNS / 4 && resets > RUNS));
}
