#include "node/core/cluster/member_view.h"

#include <inttypes.h>
#include <stdio.h>

#include "shuffle/report.h"

enum {
    OLDEST_MINOR_VERSION = 16,
    VERSION_BYTES = 32,
};

const struct gossip_member *node_member(const struct node *n, uint64_t id)
{
    char name[GOSSIP_NODE_NAME_BYTES];

    return gossip_members_newest(&n->gossip.members, bytes_text(gossip_node_name(id, name)));
}

uint64_t node_member_id(const struct gossip_member *m)
{
    uint64_t id;

    return gossip_member_node_id(m, &id) ? id : 0;
}

struct bytes node_member_id_text(const struct gossip_member *m, char text[static FORMAT_TEXT_BYTES])
{
    (void)snprintf(text, FORMAT_TEXT_BYTES, "%" PRIu64, node_member_id(m));
    return node_member_id(m) != 0 ? bytes_text(text) : m->id.node_id;
}

bool node_member_is_newest(const struct node *n, const struct gossip_member *m)
{
    return gossip_members_newest(&n->gossip.members, m->id.node_id) == m;
}

const struct gossip_member *node_next_member(const struct node *n, size_t *next)
{
    while (*next < n->gossip.members.count) {
        const struct gossip_member *m = n->gossip.members.list[(*next)++];

        if (node_member_is_newest(n, m)) {
            return m;
        }
    }
    return NULL;
}

const struct gossip_member *node_next_live_member(const struct node *n, size_t *next)
{
    const struct gossip_member *m;

    do {
        m = node_next_member(n, next);
    } while (m != NULL && (!gossip_member_is_live(m) || node_member_is_too_old(m)));
    return m;
}

bool node_member_is_present(const struct gossip_member *m)
{
    return m != NULL && gossip_member_is_live(m) && !node_member_has_left(m);
}

bool node_is_running(const struct node *n, uint64_t id)
{
    const struct gossip_member *m = node_member(n, id);

    return node_member_is_present(m) && !node_member_is_too_old(m);
}

bool node_is_alone(const struct node *n)
{
    return gossip_live_count(&n->gossip) == 0;
}

struct bytes node_member_value(const struct gossip_member *m, const char *key)
{
    const struct kv_entry *e = kv_state_get(&m->state, bytes_text(key));

    return e == NULL ? bytes_of(NULL, 0) : e->value;
}

struct bytes node_value_of(const struct node *n, uint64_t id, const char *key)
{
    const struct gossip_member *m = id == 0 ? NULL : node_member(n, id);

    return m == NULL ? bytes_of(NULL, 0) : node_member_value(m, key);
}

const char *node_stage_key(
        const char *prefix, struct bytes stage, char key[static NODE_STAGE_KEY_BYTES])
{
    (void)snprintf(
            key, NODE_STAGE_KEY_BYTES, "%s%.*s", prefix, (int)stage.size, (const char *)stage.data);
    return key;
}

const char *node_peer_text(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES])
{
    struct bytes name = node_value_of(n, id, NODE_NAME_KEY);
    size_t max = NODE_PEER_BYTES - sizeof("node 18446744073709551615 ()");
    char escaped[NODE_PEER_BYTES];

    (void)format_printable(name, escaped, sizeof(escaped));
    if (name.size == 0 || strlen(escaped) > max || !bytes_is_utf8(name)) {
        (void)snprintf(text, NODE_PEER_BYTES, "node %" PRIu64, id);
    } else {
        (void)snprintf(text, NODE_PEER_BYTES, "node %" PRIu64 " (%.*s)", id, (int)max, escaped);
    }
    return text;
}

uint64_t node_member_release(const struct gossip_member *m)
{
    struct bytes version = node_member_value(m, NODE_VERSION_KEY);
    uint64_t minor;

    if (node_member_speaks_weft(m) && bytes_equal_text(bytes_cut(&version, '.'), "0") &&
            bytes_to_u64(bytes_cut(&version, '.'), &minor)) {
        return minor;
    }
    return UINT64_MAX;
}

bool node_member_is_too_old(const struct gossip_member *m)
{
    return node_member_release(m) < OLDEST_MINOR_VERSION;
}

bool node_find_old_member(const struct node *n, struct error *reason)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        char version[VERSION_BYTES];
        char name[NODE_PEER_BYTES];
        uint64_t id;

        if (node_member_is_in_state(m, NODE_STATE_REFUSED) && gossip_member_node_id(m, &id) &&
                node_member(n, id) == m) {
            (void)error_set(reason, ERR_INVALID,
                    "%s runs Weft %s, which cannot work with Weft %s; upgrade it to 0.16 or later, "
                    "or stop it",
                    node_peer_text(n, id, name),
                    format_printable(
                            node_member_value(m, NODE_VERSION_KEY), version, sizeof(version)),
                    n->options.version);
            return true;
        }
    }
    return false;
}

bool node_member_died_in_long_drain(const struct gossip_member *m)
{
    return !gossip_member_is_live(m) && node_member_value(m, NODE_LONG_DRAIN_KEY).size > 0 &&
           !bytes_equal_text(node_member_value(m, NODE_STATE_KEY), "left");
}

struct bytes node_member_state(const struct gossip_member *m)
{
    struct bytes state = node_member_value(m, NODE_STATE_KEY);

    if (node_member_died_in_long_drain(m)) {
        return bytes_text("left");
    }
    if (bytes_equal_text(state, "left") || !node_member_is_too_old(m)) {
        return state;
    }
    return bytes_text(gossip_member_is_live(m) ? NODE_STATE_REFUSED : "left");
}

bool node_member_is_in_state(const struct gossip_member *m, const char *state)
{
    return bytes_equal_text(node_member_state(m), state);
}

bool node_member_has_left(const struct gossip_member *m)
{
    return node_member_is_in_state(m, "left");
}

bool node_member_is_suspended(const struct node *n, const struct gossip_member *m)
{
    return checkpoint_health(&n->checkpoint, node_member_id(m))->is_suspended;
}

uint64_t node_member_silence_ms(const struct node *n, const struct gossip_member *m)
{
    uint64_t silence_ms;

    if (gossip_member_silence_ms(m, n->now_ms, &silence_ms)) {
        return silence_ms;
    }
    return m->is_self ? 0 : n->now_ms - m->added_ms;
}

static size_t count_active(const struct node *n, bool with_suspended)
{
    const struct gossip_member *m;
    size_t next = 0;
    size_t active = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        active += node_member_is_in_state(m, "active") &&
                  (with_suspended || !node_member_is_suspended(n, m));
    }
    return active;
}

size_t node_active_count(const struct node *n)
{
    return count_active(n, true);
}

size_t node_shown_active_count(const struct node *n)
{
    return count_active(n, false);
}

size_t node_live_count(const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;
    size_t live = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (!bytes_equal(m->id.node_id, n->gossip.self->id.node_id)) {
            live++;
        }
    }
    return live;
}

size_t node_dead_count(const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;
    size_t dead = 0;

    while ((m = node_next_member(n, &next)) != NULL) {
        dead += m->is_dead && !node_member_has_left(m);
    }
    return dead;
}

bool node_stage_has_sink(const struct node *n, struct bytes name)
{
    const struct shuffle_stage *local = shuffle_stage_find(&n->streams, name);

    if (local != NULL && local->sink != NULL) {
        return true;
    }
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        for (size_t k = 0; m->live && k < m->sinks_count; k++) {
            if (bytes_equal(m->sinks[k].stage, name)) {
                return true;
            }
        }
    }
    return false;
}

/* --- sessions --- */

bool node_member_speaks_weft(const struct gossip_member *m)
{
    return bytes_equal_text(node_member_value(m, NODE_PROTOCOL_KEY), "1");
}

/* Returns the session that the member publishes, or 0 if it publishes no valid session. */
static uint64_t published_session(const struct gossip_member *m)
{
    uint64_t session;

    return bytes_to_u64(node_member_value(m, NODE_SESSION_KEY), &session) &&
                           session <= m->id.generation
                   ? session
                   : 0;
}

/* Returns true if this node's copy of the member's KV entries is incomplete, and so may lack the
 * session. A node that publishes a session writes weft:gossip first and weft:protocol last. */
static bool is_session_unknown(const struct gossip_member *m)
{
    return !node_member_speaks_weft(m) && (kv_state_first(&m->state, bytes_text("")) == NULL ||
                                                  node_member_value(m, NODE_GOSSIP_KEY).size > 0);
}

/* Returns the next older generation of the same node, or NULL. */
static const struct gossip_member *previous_generation(
        const struct node *n, const struct gossip_member *m)
{
    size_t at = gossip_members_index(&n->gossip.members, &m->id);
    const struct gossip_member *before = at == 0 ? NULL : n->gossip.members.list[at - 1];

    return before != NULL && bytes_equal(before->id.node_id, m->id.node_id) ? before : NULL;
}

const struct gossip_member *node_session_member(
        const struct node *n, const struct gossip_member *newest)
{
    const struct gossip_member *m = newest;

    while (m != NULL && is_session_unknown(newest)) {
        if (gossip_member_is_live(m) && node_member_speaks_weft(m) && published_session(m) != 0) {
            return m;
        }
        m = previous_generation(n, m);
    }
    return newest;
}

uint64_t node_session_of(const struct node *n, const struct gossip_member *m)
{
    uint64_t session = published_session(m);
    const struct shuffle_member_entry *known;
    uint64_t id;

    if (session != 0 || !is_session_unknown(m) || !gossip_member_node_id(m, &id)) {
        return session != 0 ? session : m->id.generation;
    }
    known = shuffle_members_find(&n->streams.members, id);
    return known == NULL ? 0 : known->facts.generation;
}

bool node_session_is_live(const struct node *n, const struct gossip_member *newest)
{
    uint64_t session = node_session_of(n, newest);
    const struct gossip_member *m = newest;

    while (m != NULL &&
            !(gossip_member_is_live(m) && (m == newest || published_session(m) == session))) {
        m = previous_generation(n, m);
    }
    return m != NULL;
}
