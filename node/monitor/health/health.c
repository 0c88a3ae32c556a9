#include "node/monitor/health/health.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "commit/state/participants.h"
#include "base/text/format.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/duplicate.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/dead_members.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/link/info.h"
#include "shuffle/peers/progress.h"
#include "shuffle/report.h"

enum {
    /* A refusal stays relevant for REFUSED_MS plus REFUSED_INTERVALS gossip intervals. */
    REFUSED_MS = 30000,
    REFUSED_INTERVALS = 20,
    /* For this long after the start, a sender with an unknown key may be the node's own cluster. */
    CHALLENGE_WINDOW_MS = 60000,
    REFUSAL_RECENT_MS = 75000, /* A sender that is still refused is logged again after a minute. */
    LOST_TEXT_BYTES = 400, /* The room for the names of lost members. */
    CONNECTED_MS = 10000, /* No probe is sent for this long after a peer has connected. */
    PROBE_INTERVAL_MS = 3000, /* The time between unanswered probes. */
    PROBES_MAX = 6, /* With more unanswered probes than this, the node is unhealthy. */
    PROBES_LOSSY_MAX = 25, /* The limit on a network that loses packets. */
    PEER_STEADY_S = 10, /* A local peer is healthy once it has had its stage open for this long. */
    PEER_SILENT_MS = 3000, /* A new peer may leave its messages unread for this long. */
    PRESSURE_PERIOD_MS = 3000,
    /* A node becomes starved above the first share of its time, and recovers below the second. */
    STARVED_PERCENT = 50,
    RECOVERED_PERCENT = 25,
    NAMED_MAX = 5, /* At most this many nodes with slow disks are named. */
    IDS_BYTES = NAMED_MAX * sizeof(", 18446744073709551615"),
};

/* --- peers that refuse this node --- */

static struct node_refusal *refusal_row(struct node *n, const struct addr *from)
{
    struct node_refusal *oldest = &n->health.refusals[0];

    for (size_t i = 0; i < NODE_REFUSALS_MAX; i++) {
        struct node_refusal *r = &n->health.refusals[i];

        if (addr_equal(&r->from, from)) {
            return r;
        }
        oldest = r->at_ms < oldest->at_ms ? r : oldest;
    }
    return oldest;
}

/* Any host can send a refusal, so it is recorded only if this node sends gossip to that address.
 * A refusal from another cluster is recorded only for a seed, because any other address may have
 * been reassigned. */
void node_note_refusal(struct node *n, const struct addr *from, uint64_t key)
{
    const struct gossip_versions *known = &n->gossip.versions;

    if (key == 0 ? gossip_versions_record(known, from)->is_seed
                 : gossip_versions_has(known, from) ||
                            addr_equal(from, &n->health.unknown_key_sender)) {
        *refusal_row(n, from) =
                (struct node_refusal){.from = *from, .key = key, .at_ms = n->now_ms};
    }
}

/* Returns the time before which answers and refusals are too old to matter. */
static uint64_t recent_ms(const struct node *n)
{
    uint64_t recent_ms = REFUSED_MS + REFUSED_INTERVALS * n->options.gossip.interval_ms;

    return n->now_ms > recent_ms ? n->now_ms - recent_ms : 0;
}

static bool still_refuses(const struct node *n, const struct node_refusal *r)
{
    const struct gossip_member *there = gossip_versions_member(&n->gossip.versions, &r->from);

    return r->at_ms != 0 && r->at_ms >= recent_ms(n) && (there == NULL || !there->is_live) &&
           keyring_find(&n->keys, r->key) == NULL && !node_has_removed_key(n, r->key);
}

/* One peer may appear among the seeds under several addresses, and refusals are counted by
 * address. Peers that accept this node are therefore counted by address too. */
static size_t count_accepting_peers(const struct node *n)
{
    struct addr addrs[GOSSIP_REACH_PEERS];
    size_t answering = gossip_reach_peers(&n->gossip.reach, recent_ms(n), addrs);
    size_t live = gossip_live_count(&n->gossip);

    return live == 0 || live > answering ? live : answering;
}

/* Returns the latest refusal if more peers refuse this node than accept it, and otherwise NULL.
 * The larger group is taken to be the cluster. */
static const struct node_refusal *find_refusal(const struct node *n)
{
    const struct node_refusal *latest = NULL;
    size_t count = 0;

    for (size_t i = 0; i < NODE_REFUSALS_MAX; i++) {
        const struct node_refusal *r = &n->health.refusals[i];

        if (still_refuses(n, r)) {
            latest = latest == NULL || r->at_ms > latest->at_ms ? r : latest;
            count++;
        }
    }
    return count > 0 && count > count_accepting_peers(n) ? latest : NULL;
}

/* A first node without seeds sends gossip to no other node, so none can refuse its key. If the
 * cluster has changed the key while this node was away, the others send gossip to it soon after
 * its start. Gossip that comes later is from unknown senders, and does not make it unhealthy. */
bool node_should_challenge_sender(struct node *n, const struct addr *from, uint64_t key)
{
    if (!node_is_alone(n)) {
        return false;
    }
    n->health.unknown_key = key;
    n->health.unknown_key_ms = n->now_ms;
    if (n->now_ms - n->life.started_ms > CHALLENGE_WINDOW_MS && find_refusal(n) == NULL) {
        return false;
    }
    n->health.unknown_key_sender = *from;
    n->health.was_challenged = !n->health.was_challenged;
    return n->health.was_challenged;
}

static void explain_refusal(
        const struct node *n, const struct node_refusal *r, const char *state, struct error *reason)
{
    char key[KEYRING_ID_TEXT_BYTES];
    char from[ADDR_TEXT_BYTES];

    if (r->key != 0) {
        (void)error_set(reason, 0,
                "%s: other nodes use cluster key %s, which this node does not have", state,
                keyring_id_text(r->key, key));
    } else {
        (void)error_set(reason, 0, "%s: the seed %s is not a member of cluster \"%s\"", state,
                addr_format(&r->from, from), n->options.cluster);
    }
}

/* --- connections from others --- */

/* Others connect to this node when they have records for it. When no such connection has been
 * used for a while, this node sends a probe: a query (requests/remote.h) that the peer can answer
 * only by connecting. */

void node_reset_probes(struct node *n)
{
    n->health.probes_unanswered = 0;
    n->health.probe_ms = n->now_ms + PROBE_INTERVAL_MS;
}

void node_note_connected(struct node *n)
{
    n->health.probes_unanswered = 0;
    n->health.probe_ms = n->now_ms + CONNECTED_MS;
}

/* Only Weft nodes publish a session and answer probes. */
static bool can_probe(const struct node *n, const struct gossip_member *m)
{
    return m->is_live && node_member_value(m, NODE_SESSION_KEY).size > 0 &&
           node_member_is_in_state(m, "active") && node_member_is_newest(n, m);
}

/* Returns the id of the member to probe, or 0. As long as it answers, this is the member after
 * this node in the list, so each node has probe connections with only two others, however large
 * the cluster is. */
static uint64_t next_member_to_probe(const struct node *n)
{
    const struct gossip_members *members = &n->gossip.members;
    size_t first =
            gossip_members_index(members, &n->gossip.self->id) + n->health.probes_unanswered + 1;
    uint64_t id;

    for (size_t i = 0; i < members->count; i++) {
        const struct gossip_member *m = members->list[(first + i) % members->count];

        if (can_probe(n, m) && gossip_member_node_id(m, &id)) {
            return id;
        }
    }
    return 0;
}

static void send_probe(struct node *n)
{
    uint64_t id;

    if (n->now_ms < n->health.probe_ms) {
        return;
    }
    n->health.probe_ms = n->now_ms + PROBE_INTERVAL_MS;
    id = next_member_to_probe(n);
    if (id == 0) {
        n->health.probes_unanswered = 0;
        return;
    }
    n->health.probes_unanswered++;
    (void)shuffle_pool_control(
            &n->pool, n->now_ms, id, SHUFFLE_CONTROL_ASK_INFO, bytes_text("0"), NULL);
}

static bool are_probes_failing(const struct node *n)
{
    unsigned asked_max = gossip_reach_is_lossy(&n->gossip.reach) ? PROBES_LOSSY_MAX : PROBES_MAX;

    return n->health.probes_unanswered > asked_max && !node_is_alone(n);
}

static void explain_unconnected(const struct node *n, struct error *reason)
{
    char text[ADDR_TEXT_BYTES];
    struct shuffle_info row;

    for (size_t i = 0; shuffle_info_at(&n->pool, i, &row); i++) {
        if (row.vnodes_mismatch != NULL) {
            (void)error_set(reason, 0,
                    "other nodes cannot connect to this node: %s; set the same number on all nodes",
                    row.vnodes_mismatch);
            return;
        }
    }
    (void)error_set(reason, 0,
            "other nodes cannot connect to this node at its advertised address %s; set "
            "shuffle.advertise to an address that they can reach, or open this TCP port in the "
            "firewall",
            addr_format(&n->shuffle_addr, text));
}

/* --- a node that is alone --- */

struct lost {
    char text[LOST_TEXT_BYTES]; /* For example, "node 2 (weaver), node 3". */
    size_t count;
    size_t unnamed; /* The number of members whose names did not fit. */
};

static void add_lost(struct lost *lost, const char *name)
{
    size_t room = sizeof(lost->text) - strlen(lost->text);
    const char *comma = lost->count > 0 ? ", " : "";

    lost->count++;
    if (lost->unnamed > 0 || strlen(comma) + strlen(name) >= room) {
        lost->unnamed++;
        return;
    }
    format_append(lost->text, sizeof(lost->text), "%s%s", comma, name);
}

/* A member that is not a Weft node may have any name in gossip, and no node id. */
static void add_lost_member(const struct node *n, struct lost *lost, const struct gossip_member *m)
{
    char name[NODE_PEER_BYTES];
    uint64_t id;

    if (gossip_member_node_id(m, &id)) {
        (void)node_peer_text(n, id, name);
    } else {
        (void)snprintf(name, sizeof(name), "%.*s", (int)m->id.node_id.size,
                (const char *)m->id.node_id.data);
    }
    add_lost(lost, name);
}

/* Lists the members that have died, including any that gossip has since removed. */
static struct lost find_lost(const struct node *n)
{
    struct lost lost = {.count = 0};
    const struct gossip_member *m;
    const struct node_gone *gone;
    size_t next = 0;

    while ((m = node_next_member(n, &next)) != NULL) {
        if (m->is_dead && !gossip_member_is_unconfirmed(m) && !node_member_has_left(m)) {
            add_lost_member(n, &lost, m);
        }
    }
    next = 0;
    while ((gone = node_next_gone(n, &next)) != NULL) {
        char name[NODE_NAME_BYTES + 32];

        (void)snprintf(name, sizeof(name),
                gone->name[0] == '\0' ? "node %" PRIu64 : "node %" PRIu64 " (%s)", gone->id,
                gone->name);
        add_lost(&lost, name);
    }
    return lost;
}

bool node_seeds_never_answered(const struct node *n)
{
    return n->options.has_seeds && node_is_alone(n) && n->gossip.counters.exchanges == 0;
}

bool node_find_join_trouble(const struct node *n, struct error *reason)
{
    char address[ADDR_TEXT_BYTES];

    for (size_t i = 0; i < NODE_UNKNOWN_SENDERS_MAX; i++) {
        const struct node_unknown_sender *s = &n->unknown_senders.logged[i];
        const struct gossip_member *m;

        if (s->why == NULL || n->now_ms >= s->logged_ms + REFUSAL_RECENT_MS) {
            continue;
        }
        m = gossip_versions_member(&n->gossip.versions, &s->from);
        if (m == NULL || !m->is_live) {
            (void)error_set(reason, 0, "this node has refused traffic from %s, because %s",
                    addr_format(&s->from, address), s->why);
            return true;
        }
    }
    if (!node_seeds_never_answered(n)) {
        return false;
    }
    (void)error_set(reason, 0, "no seed has answered yet%s",
            n->options.has_unresolved_seeds ? ", and a name in cluster.seed cannot be resolved"
                                            : "");
    return true;
}

static void explain_alone(const struct node *n, struct error *reason)
{
    struct lost lost = find_lost(n);
    char key[KEYRING_ID_TEXT_BYTES];

    if (lost.count > 0) {
        (void)error_set(reason, 0, "active alone: lost contact with %s", lost.text);
        if (lost.unnamed > 0) {
            error_append(reason, " and %zu more", lost.unnamed);
        }
        return;
    }
    (void)error_set(reason, 0, "active alone: %s",
            node_seeds_never_answered(n) ? "no seed has answered yet" : "no other node is live");
    if (n->health.unknown_key_ms != 0 && n->health.unknown_key_ms >= recent_ms(n)) {
        error_append(reason, "; other nodes use cluster key %s, which this node does not have",
                keyring_id_text(n->health.unknown_key, key));
    }
}

/* --- more nodes than expected --- */

static bool exceeds_expect(const struct node *n)
{
    return n->options.checkpoint.expect > 0 && node_active_count(n) > n->options.checkpoint.expect;
}

/* This is not a fault, but if `expect` is too low, its majority may be a minority of the nodes. */
static void log_excess(struct node *n)
{
    bool was_exceeded = n->health.exceeds_expect;

    n->health.exceeds_expect = exceeds_expect(n);
    if (n->health.exceeds_expect && !was_exceeded) {
        node_log(n, LOG_INFO,
                "%zu nodes are active, but checkpoint.expect is %" PRIu32
                "; if the cluster has grown, raise that setting on every node",
                node_active_count(n), n->options.checkpoint.expect);
    }
}

/* --- processor pressure and slow disks --- */

bool node_is_starved(const struct node *n, uint64_t id)
{
    return node_value_of(n, id, NODE_PRESSURE_KEY).size > 0 && node_is_running(n, id);
}

void node_check_pressure(struct node *n)
{
    struct node_pressure *period = &n->health.pressure;
    bool was_starved = node_value_of(n, n->options.id, NODE_PRESSURE_KEY).size > 0;
    uint64_t percent;

    if (n->now_ms < period->begun_ms + PRESSURE_PERIOD_MS) {
        return;
    }
    percent = (n->loop.pressure_us - period->pressure_us) / 10 / (n->now_ms - period->begun_ms);
    *period = (struct node_pressure){.begun_ms = n->now_ms, .pressure_us = n->loop.pressure_us};
    if (!was_starved && percent > STARVED_PERCENT) {
        node_publish(n, NODE_PRESSURE_KEY, "high");
    } else if (was_starved && percent < RECOVERED_PERCENT) {
        node_unpublish(n, NODE_PRESSURE_KEY);
    }
}

static bool has_slow_disk(const struct shuffle_member_entry *entry)
{
    return entry->is_member && entry->facts.live && control_epochs_of(&entry->facts)->has_slow_disk;
}

uint64_t node_find_starved_writer(const struct node *n)
{
    for (size_t i = 0; i <= n->commit.members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(&n->commit, i);

        if (has_slow_disk(entry) && node_is_starved(n, entry->facts.id)) {
            return entry->facts.id;
        }
    }
    return 0;
}

uint64_t node_describe_slow_disks(const struct node *n, char text[static NODE_SLOW_DISKS_BYTES])
{
    char ids[IDS_BYTES] = "";
    size_t count = 0;
    uint64_t first = 0;

    for (size_t i = 0; i <= n->commit.members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(&n->commit, i);

        if (has_slow_disk(entry) && !node_is_starved(n, entry->facts.id) && ++count <= NAMED_MAX) {
            first = first == 0 ? entry->facts.id : first;
            format_append(ids, sizeof(ids), "%s%" PRIu64, count == 1 ? "" : ", ", entry->facts.id);
        }
    }
    (void)snprintf(text, NODE_SLOW_DISKS_BYTES,
            count == 1 ? "the disk of node %s%s is slow" : "the disks of nodes %s%s are slow", ids,
            count > NAMED_MAX ? " and others" : "");
    return first;
}

/* Appends clauses about slow disks and a slow local sink to the reason of a healthy node, unless a
 * lack of processor time explains them. */
static void mention_slow_disks(const struct node *n, struct error *reason)
{
    struct shuffle_stage_info stage = {.stage = NULL};
    char disks[NODE_SLOW_DISKS_BYTES];
    uint64_t starved = node_find_starved_writer(n);

    if (node_is_starved(n, n->options.id)) {
        error_append(reason, "; this node " NODE_STARVED_TEXT);
        return;
    }
    if (starved != 0) {
        error_append(reason, "; node %" PRIu64 " " NODE_STARVED_TEXT, starved);
    }
    if (node_describe_slow_disks(n, disks) != 0) {
        error_append(reason, "; %s", disks);
    }
    while (shuffle_streams_next_stage(&n->streams, &stage)) {
        if (stage.has_slow_sink) {
            error_append(reason, "; the sink of stage %s is slow to write to its disk",
                    stage.stage->name);
            return;
        }
    }
}

/* --- limits on members and KV entries --- */

static const char *const limit_texts[GOSSIP_LIMIT_COUNT] = {
        [GOSSIP_LIMIT_MEMBERS] = "gossip.members_max is reached, so members may be missing",
        [GOSSIP_LIMIT_REMOTE] =
                "kv.max_remote is reached, so KV entries and sinks of other nodes may be missing",
        [GOSSIP_LIMIT_OWN] = "kv.max_node_state is reached, so new KV entries are refused",
};

static void log_limits(struct node *n)
{
    for (enum gossip_limit limit = 0; limit < GOSSIP_LIMIT_COUNT; limit++) {
        if (gossip_room_is_full(&n->gossip, limit) &&
                node_may_log_again(n, &n->health.limit_logged_ms[limit])) {
            node_log(n, LOG_WARN, "%s; raise the setting if this warning repeats",
                    limit_texts[limit]);
        }
    }
}

/* --- the verdict --- */

/* Describes a healthy node, and whatever its operator should know about. */
static void explain_health(const struct node *n, struct error *reason)
{
    struct error warning;

    if (node_is_alone(n)) {
        explain_alone(n, reason);
    } else {
        (void)error_set(reason, 0, "active with %zu live members", node_live_count(n) + 1);
        if (exceeds_expect(n)) {
            error_append(reason, ", although checkpoint.expect is %" PRIu32,
                    n->options.checkpoint.expect);
        }
    }
    if (n->keys.count > 0 && n->options.is_insecure) {
        error_append(reason, "; unencrypted traffic is also accepted (security.insecure)");
    }
    if (node_find_old_member(n, &warning)) {
        error_append(reason, "; %s", warning.text);
    }
    if (commit_find_name_warning(&n->commit, &warning)) {
        error_append(reason, "; %s", warning.text);
    }
    for (enum gossip_limit limit = 0; limit < GOSSIP_LIMIT_COUNT; limit++) {
        if (gossip_room_is_full(&n->gossip, limit)) {
            error_append(reason, "; %s", limit_texts[limit]);
        }
    }
    mention_slow_disks(n, reason);
}

static void log_names(struct node *n)
{
    bool was_warned = n->health.has_name_warning;
    struct error warning;

    n->health.has_name_warning = commit_find_name_warning(&n->commit, &warning);
    if (n->health.has_name_warning && !was_warned) {
        node_log(n, LOG_WARN, "%s", warning.text);
    }
}

/* Returns true, and sets the reason, if the node is not healthy. */
static bool find_fault(const struct node *n, struct error *reason)
{
    const struct node_refusal *refusal = find_refusal(n);
    const struct gossip_member *duplicate;
    char text[ADDR_TEXT_BYTES];

    if (n->state == NODE_JOINING && refusal != NULL) {
        explain_refusal(n, refusal, "still looking for the cluster", reason);
    } else if (n->state == NODE_JOINING) {
        (void)error_set(reason, 0, "still looking for the cluster");
    } else if (n->state != NODE_ACTIVE) {
        (void)error_set(reason, 0, "leaving");
    } else if (node_find_conflict(n, &duplicate) == NODE_CONFLICT_LIVE) {
        (void)error_set(reason, 0, "the node at %s has the same node.id as this node",
                addr_format(&duplicate->id.addr, text));
    } else if (n->checkpoint.is_fenced) {
        (void)error_set(reason, 0,
                "this node was paused, and is checking whether the others declared it dead");
    } else if (refusal != NULL) {
        explain_refusal(
                n, refusal, node_is_alone(n) ? "active alone" : "outside the cluster", reason);
    } else if (gossip_is_unreachable(&n->gossip)) {
        (void)error_set(reason, 0,
                "other nodes cannot reach this node at its advertised address %s; set "
                "gossip.advertise to an address that they can reach",
                addr_format(&n->options.gossip_addr, text));
    } else if (are_probes_failing(n)) {
        explain_unconnected(n, reason);
    } else {
        return false;
    }
    return true;
}

bool node_is_healthy(const struct node *n, struct error *reason)
{
    if (find_fault(n, reason)) {
        return false;
    }
    if (reason != NULL) {
        explain_health(n, reason);
    }
    return true;
}

/* A program that has once made progress after its first seconds is trusted from then on. Otherwise
 * a readiness probe would fail during every long round or snapshot. */
static bool hangs_since_start(const struct node *n, const struct shuffle_sink *sink)
{
    struct shuffle_process_sum sum = {.member = NULL};
    struct shuffle_process_progress process =
            shuffle_progress_of_process(&n->streams, sink, n->now_ms, &sum);

    return process.moved_ms < sink->attached_ms + PEER_STEADY_S * UINT64_C(1000) &&
           process.waits_in == NULL && n->now_ms >= process.moved_ms + PEER_SILENT_MS &&
           shuffle_progress_silent_ms(sink, n->now_ms) >= PEER_SILENT_MS;
}

bool node_is_peer_healthy(const struct node *n, struct bytes stage, struct error *reason)
{
    const struct shuffle_stage *found = shuffle_stage_find(&n->streams, stage);
    uint64_t open_s;

    /* The reason of a healthy node already mentions that no seed has answered. */
    if (!node_is_healthy(n, reason) || node_seeds_never_answered(n)) {
        return false;
    }
    if (found == NULL || found->sink == NULL || !shuffle_sink_is_handle(found->sink)) {
        (void)error_set(reason, 0, "no program on this node has the stage open as a peer");
        return false;
    }
    if (shuffle_sink_is_departing(found->sink)) {
        (void)error_set(reason, 0, "the peer on this node is leaving the stage");
        return false;
    }
    open_s = (n->now_ms - found->sink->attached_ms) / 1000;
    if (open_s < PEER_STEADY_S) {
        (void)error_set(reason, 0,
                "the peer on this node has had the stage open for %" PRIu64
                " of the required %d seconds",
                open_s, PEER_STEADY_S);
        return false;
    }
    if (hangs_since_start(n, found->sink)) {
        (void)error_set(reason, 0,
                "the peer on this node has unread messages, and has made no progress since it "
                "started");
        return false;
    }
    return true;
}

void node_check_health(struct node *n)
{
    bool had_others = n->health.has_others;
    struct error reason;

    n->health.has_others = !node_is_alone(n);
    log_limits(n);
    if (n->state != NODE_ACTIVE) {
        return;
    }
    send_probe(n);
    log_excess(n);
    log_names(n);
    if ((gossip_is_unreachable(&n->gossip) || are_probes_failing(n)) &&
            !node_is_healthy(n, &reason) && node_may_log_again(n, &n->health.unreached_logged_ms)) {
        node_log(n, LOG_WARN, "%s", reason.text);
    }
    if (had_others && !n->health.has_others && find_lost(n).count > 0) {
        explain_alone(n, &reason);
        node_log(n, LOG_WARN, "%s", reason.text);
    }
    if (node_find_old_member(n, &reason) && node_may_log_again(n, &n->health.old_logged_ms)) {
        node_log(n, LOG_WARN, "%s", reason.text);
    }
}
