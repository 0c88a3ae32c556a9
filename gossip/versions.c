#include "gossip/versions.h"

#include <assert.h>
#include <stdlib.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "gossip/targets.h"
#include "gossip/members/entry_keys.h"

/* --- records ------------------------------------------------------------ */

void gossip_versions_init(struct gossip_versions *v, enum gossip_protocol protocol, size_t capacity)
{
    assert(capacity > 0);
    *v = (struct gossip_versions){.protocol = protocol, .capacity = capacity};
    v->records = xcalloc(capacity, sizeof(v->records[0]));
}

void gossip_versions_close(struct gossip_versions *v)
{
    free(v->records);
    *v = (struct gossip_versions){0};
}

static struct gossip_version_record *find_address(
        const struct gossip_versions *v, const struct addr *addr)
{
    /* The cast is valid because the tree node is the first field of the record. */
    return (struct gossip_version_record *)(void *)kv_tree_find(v->by_addr, addr_bytes(addr));
}

bool gossip_versions_has(const struct gossip_versions *v, const struct addr *addr)
{
    return find_address(v, addr) != NULL;
}

const struct gossip_version_record *gossip_versions_record(
        const struct gossip_versions *v, const struct addr *addr)
{
    static const struct gossip_version_record blank = {.form = GOSSIP_FORM_UNKNOWN};
    const struct gossip_version_record *record = find_address(v, addr);

    return record != NULL ? record : &blank;
}

const struct gossip_member *gossip_versions_member(
        const struct gossip_versions *v, const struct addr *addr)
{
    return gossip_versions_record(v, addr)->latest;
}

static struct gossip_version_record *take_free(struct gossip_versions *v)
{
    struct gossip_version_record *record = v->free;

    if (record == NULL) {
        assert(v->high_water < v->capacity);
        return &v->records[v->high_water++];
    }
    v->free = record->next_free;
    return record;
}

static struct gossip_version_record *find_or_add(struct gossip_versions *v, const struct addr *addr)
{
    struct gossip_version_record *record = find_address(v, addr);

    if (record != NULL) {
        return record;
    }
    record = take_free(v);
    *record = (struct gossip_version_record){.addr = *addr};
    record->node.key = addr_bytes(&record->addr);
    kv_tree_insert(&v->by_addr, &record->node);
    return record;
}

static void drop_if_unused(struct gossip_versions *v, struct gossip_version_record *record)
{
    if (record->is_seed || record->member_count > 0) {
        return;
    }
    kv_tree_remove(&v->by_addr, &record->node);
    record->next_free = v->free;
    v->free = record;
}

/* --- seeds and members ---------------------------------------------------- */

void gossip_versions_seeds(struct gossip_versions *v, const struct addr *addrs, size_t count)
{
    for (size_t i = 0; i < v->high_water; i++) {
        struct gossip_version_record *record = &v->records[i];

        if (record->is_seed && !gossip_addrs_contain(addrs, count, &record->addr)) {
            record->is_seed = false;
            record->is_foreign = false;
            drop_if_unused(v, record);
        }
    }
    for (size_t i = 0; i < count; i++) {
        struct gossip_version_record *record = find_or_add(v, &addrs[i]);

        record->is_seed = true;
        record->has_been_seed = true;
    }
}

static void reset_record(struct gossip_version_record *record)
{
    record->has_sent_v1 = false;
    record->unanswered = 0;
    record->fallback_until_ms = 0;
}

static void take_over(struct gossip_version_record *record, const struct gossip_member *member)
{
    uint64_t hash = gossip_id_hash(&member->id);

    if (record->member_hash != 0 && record->member_hash != hash) {
        reset_record(record);
        record->form = GOSSIP_FORM_UNKNOWN;
        record->large_misses = 0;
    }
    record->member_hash = hash;
    record->latest = member;
}

void gossip_versions_member_added(struct gossip_versions *v, const struct gossip_member *member)
{
    struct gossip_version_record *record = find_or_add(v, &member->id.addr);

    if (record->latest == NULL || !record->latest->is_beating) {
        take_over(record, member);
    }
    record->member_count++;
}

void gossip_versions_member_beating(struct gossip_versions *v, const struct gossip_member *member)
{
    struct gossip_version_record *record = find_address(v, &member->id.addr);

    if (record != NULL) {
        take_over(record, member);
    }
}

static bool is_running(const struct gossip_members *members, const struct gossip_member *m)
{
    return m != NULL && m->is_beating && gossip_members_newest(members, m->id.node_id) == m;
}

/* True if the owner of the address is not running, and another member shares the address. */
static bool is_vacant(
        const struct gossip_version_record *record, const struct gossip_members *members)
{
    return record->member_count > (record->latest != NULL ? 1U : 0U) &&
           !is_running(members, record->latest);
}

void gossip_versions_reassign(struct gossip_versions *v, const struct gossip_members *members)
{
    bool has_vacant = false;

    for (size_t i = 0; i < v->high_water && !has_vacant; i++) {
        has_vacant = is_vacant(&v->records[i], members);
    }
    for (size_t i = 0; i < members->count && has_vacant; i++) {
        const struct gossip_member *m = members->list[i];
        struct gossip_version_record *record = find_address(v, &m->id.addr);

        if (record != NULL && !m->is_self && is_vacant(record, members) && is_running(members, m)) {
            take_over(record, m);
        }
    }
}

void gossip_versions_member_removed(struct gossip_versions *v, const struct gossip_member *member)
{
    struct gossip_version_record *record = find_address(v, &member->id.addr);

    assert(record != NULL && record->member_count > 0);
    record->member_count--;
    if (record->latest == member) {
        record->latest = NULL;
    }
    drop_if_unused(v, record);
}

bool gossip_versions_foreign_seed(struct gossip_versions *v, const struct addr *from)
{
    struct gossip_version_record *record = find_address(v, from);

    if (record == NULL || !record->is_seed || record->is_foreign) {
        return false;
    }
    record->is_foreign = true;
    return true;
}

/* --- version -------------------------------------------------------------- */

static bool publishes(const struct gossip_version_record *record, const char *key)
{
    return record->latest != NULL && kv_state_get(&record->latest->state, bytes_text(key)) != NULL;
}

/* True if the member at this address is a Weft node whose heartbeat has risen recently. After a
 * longer silence, the address may belong to another program, which might support only V0. */
static bool runs_weft(const struct gossip_version_record *record, uint64_t now_ms)
{
    const struct gossip_member *m = record->latest;
    uint64_t silence_ms;

    if (!publishes(record, NODE_GOSSIP_KEY)) {
        return false;
    }
    if (!gossip_member_silence_ms(m, now_ms, &silence_ms)) {
        silence_ms = now_ms - m->added_ms;
    }
    return silence_ms < (uint64_t)GOSSIP_MISSES_MAX * m->phi.options->min_mean_ms;
}

static bool must_fall_back(const struct gossip_version_record *record, uint64_t now_ms)
{
    return record->unanswered == GOSSIP_MISSES_MAX && !runs_weft(record, now_ms);
}

static bool wants_v1(const struct gossip_versions *v, const struct gossip_version_record *record,
        uint64_t now_ms)
{
    return record != NULL && (now_ms >= record->fallback_until_ms || runs_weft(record, now_ms)) &&
           (v->protocol == GOSSIP_PROTOCOL_V1 ||
                   (v->protocol == GOSSIP_PROTOCOL_AUTO &&
                           (record->has_sent_v1 || publishes(record, NODE_PROTOCOL_KEY))));
}

enum gossip_version gossip_versions_peek(
        const struct gossip_versions *v, const struct addr *to, uint64_t now_ms)
{
    const struct gossip_version_record *record = find_address(v, to);

    return wants_v1(v, record, now_ms) && !must_fall_back(record, now_ms) ? GOSSIP_V1 : GOSSIP_V0;
}

bool gossip_versions_count_syn(struct gossip_versions *v, const struct addr *to, uint64_t now_ms)
{
    struct gossip_version_record *record = find_address(v, to);

    if (!wants_v1(v, record, now_ms)) {
        return false;
    }
    if (!must_fall_back(record, now_ms)) {
        record->unanswered = MIN(record->unanswered + 1, GOSSIP_MISSES_MAX);
        return false;
    }
    reset_record(record);
    record->fallback_until_ms = now_ms + GOSSIP_FALLBACK_MS;
    if (now_ms < record->reported_until_ms) {
        return false;
    }
    record->reported_until_ms = record->fallback_until_ms;
    return true;
}

/* --- compact digests ------------------------------------------------------ */

static bool reads_compact(const struct gossip_members *members, const struct gossip_member *m)
{
    const struct kv_entry *level;
    size_t next;

    if (m == NULL || !m->is_live) {
        return false;
    }
    next = gossip_members_index_after(members, &m->id);
    if (next < members->count && gossip_id_precedes(&m->id, &members->list[next]->id)) {
        return false;
    }
    level = kv_state_get(&m->state, bytes_text(NODE_GOSSIP_KEY));
    return level != NULL && bytes_equal_text(level->value, GOSSIP_COMPACT_LEVEL);
}

bool gossip_versions_choose_compact(struct gossip_versions *v, const struct gossip_members *members,
        const struct addr *to, bool is_wanted)
{
    struct gossip_version_record *record = find_address(v, to);

    if (record == NULL) {
        return false;
    }
    /* `unanswered` already includes this Syn, so 1 means that no earlier Syn is unanswered. */
    record->was_compact = is_wanted && members->now_ms >= v->full_until_ms &&
                          record->unanswered == 1 && reads_compact(members, record->latest);
    return record->was_compact;
}

void gossip_versions_mismatch(struct gossip_versions *v, const struct addr *from, uint64_t until_ms)
{
    struct gossip_version_record *record = find_address(v, from);

    assert(record != NULL && record->was_compact);
    record->was_compact = false;
    v->full_until_ms = until_ms;
}

/* --- form ----------------------------------------------------------------- */

void gossip_versions_message_received(
        struct gossip_versions *v, const struct addr *from, const struct gossip_message *m)
{
    struct gossip_version_record *record = find_address(v, from);

    if (record != NULL && m->version == GOSSIP_V1) {
        reset_record(record);
        record->has_sent_v1 = true;
    }
    if (record == NULL || m->type == GOSSIP_BAD_CLUSTER) {
        return;
    }
    record->form = m->has_trailer ? GOSSIP_FORM_SPANS : GOSSIP_FORM_WHOLE;
    if (m->type == GOSSIP_SYN_ACK) {
        record->large_misses = 0;
    }
}

enum gossip_form gossip_versions_form(const struct gossip_versions *v, const struct addr *to)
{
    const struct gossip_version_record *record = gossip_versions_record(v, to);

    if (record->form != GOSSIP_FORM_UNKNOWN) {
        return record->form;
    }
    if (record->latest == NULL || record->latest->state.max_version == 0) {
        return GOSSIP_FORM_UNKNOWN;
    }
    return publishes(record, NODE_GOSSIP_KEY) ? GOSSIP_FORM_SPANS : GOSSIP_FORM_WHOLE;
}

bool gossip_versions_large_syn(struct gossip_versions *v, const struct addr *to)
{
    struct gossip_version_record *record = find_address(v, to);

    if (record == NULL || record->latest == NULL || !record->latest->is_live ||
            record->large_misses > GOSSIP_MISSES_MAX) {
        return false;
    }
    return record->large_misses++ == GOSSIP_MISSES_MAX;
}

const char *gossip_protocol_name(enum gossip_protocol protocol)
{
    static const char *const names[] = {"v0", "v1", "auto"};

    return names[protocol];
}

void gossip_versions_check(const struct gossip_versions *v)
{
    for (size_t i = 0; i < v->high_water; i++) {
        const struct gossip_version_record *record = &v->records[i];

        assert(record->latest == NULL || record->member_count > 0);
        assert(record->unanswered <= GOSSIP_MISSES_MAX);
        assert(record->unanswered == 0 || v->protocol != GOSSIP_PROTOCOL_V0);
    }
}
