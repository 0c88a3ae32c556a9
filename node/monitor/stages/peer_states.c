#include "node/monitor/stages/peer_states.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/macros.h"
#include "node/core/cluster/member_view.h"

enum {
    REPORT_DELAY_MS = 1000, /* A wait is about this old when it is first reported. */
    SAME_EVENT_MS = 1500, /* A node records its losses up to a second late. */
    CHAIN_MAX = 16, /* A longer chain of waits counts as a cycle. */
};

enum need {
    NEED_CREDIT,
    NEED_BARRIER,
    NEED_RESUME,
};

/* One link in a chain of waits. */
struct link {
    const struct monitor_stage *stage;
    struct monitor_peer *peer; /* The awaited peer, or NULL if there is no wait. */
    enum need need;
    uint64_t duration_ms; /* How long the chain up to this link has stood still. */
};

/* Returns true if the peer has left messages unread for five seconds, and either a sender is
 * waiting for it, or its process does nothing else. */
static bool is_unresponsive(const struct monitor_peer *peer)
{
    if (peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        return true;
    }
    if (peer->silent_ms < MONITOR_LONG_WAIT_MS) {
        return false;
    }
    return peer->held_ms > 0 || (peer->quiet_ms >= MONITOR_LONG_WAIT_MS && peer->waits_in == NULL);
}

/* Returns how long no peer of the stage has made progress, or UINT64_MAX if none is attached. */
static uint64_t stage_quiet_ms(const struct monitor_stage *stage)
{
    uint64_t quiet_ms = UINT64_MAX;

    for (size_t i = 0; i < stage->peers_count; i++) {
        if (stage->peers[i].is_attached) {
            quiet_ms = MIN(quiet_ms, stage->peers[i].quiet_ms);
        }
    }
    return quiet_ms;
}

/* --- recent crashes and lost messages (incidents_json.h) --- */

static bool has_caused(const struct node_program *crash, const struct node_program *loss)
{
    return crash->origin == loss->origin && loss->origin != loss->node &&
           loss->changed_ms >= crash->changed_ms &&
           loss->changed_ms < crash->changed_ms + SAME_EVENT_MS;
}

/* Updates the peer's count of lost messages. It already holds the total that the senders' nodes
 * reported, but a node forgets its losses when it restarts. The incident table survives restarts,
 * but arrives later through gossip. Either total may be too low, so use the larger. */
static void add_loss(
        struct monitor_peer *peer, const struct node *n, const struct node_program *loss)
{
    uint64_t total = 0;

    for (struct node_program *p = node_incidents_of(n, loss->stage); p != NULL;
            p = p->next_of_stage) {
        if (p->kind == NODE_INCIDENT_LOSS && p->node == loss->node) {
            total += p->count;
        } else if (p->kind == NODE_INCIDENT_CRASH && has_caused(p, loss)) {
            peer->crashed_sender = p->origin;
        }
    }
    peer->lost_messages = MAX(peer->lost_messages, total);
    peer->lost_ms = MIN(peer->lost_ms, node_incident_age_ms(n, loss));
}

/* Adds a crash or a loss to its peer. A restarted container gets a new node id, so a crash on a
 * node that is gone is listed under the id of the latest run with the same node name. */
static void add_incident(
        struct monitor_view *view, const struct node *n, const struct node_program *incident)
{
    struct monitor_stage *stage = monitor_view_stage(view, bytes_text(incident->stage));
    uint64_t node = incident->node;
    struct monitor_peer *peer;

    if (incident->kind == NODE_INCIDENT_CRASH && !node_is_running(n, node)) {
        const struct node_program *latest = node_latest_crash(n, incident);

        node = latest->successor != 0 ? latest->successor : latest->node;
    }
    if (stage == NULL || (peer = monitor_peer_of(view, stage, node)) == NULL) {
        return;
    }
    if (incident->kind == NODE_INCIDENT_LOSS) {
        add_loss(peer, n, incident);
        return;
    }
    if (peer->crashed.crashes == 0) {
        peer->has_crashed_last = !peer->is_attached && incident->successor == 0;
        peer->has_open_crash = peer->has_crashed_last && node_is_open_crash(n, incident);
    }
    node_add_to_total(n, incident, &peer->crashed);
}

static void add_failed_runs(
        struct monitor_view *view, const struct node *n, const struct node_program *incident)
{
    struct monitor_group *group = monitor_view_group(view, bytes_text(incident->stage));

    if (group == NULL) {
        return;
    }
    group->crashes = incident->count;
    group->crashed_ms = node_incident_age_ms(n, incident);
    if (node_is_crash_loop(n, incident)) {
        group->cause = "the runs of the group keep failing";
    } else if (node_is_open_crash(n, incident)) {
        group->cause = "a run of the group has failed, and no other has started";
    }
}

/* Adds each incident to the row of its peer or group, and creates the rows that are missing. */
static void add_incidents(struct monitor_view *view, const struct node *n)
{
    for (const struct node_program *p = n->programs.incidents.first; p != NULL; p = p->next) {
        if (p->kind == NODE_INCIDENT_GROUP) {
            add_failed_runs(view, n, p);
        } else if (p->count > 0 && p->stage[0] != '\0') {
            add_incident(view, n, p);
        }
    }
}

/* --- chains of waits --- */

static uint64_t waited_ms(const struct monitor_peer *peer)
{
    return peer->wait == SHUFFLE_PEER_WAIT_NONE ? 0 : peer->wait_ms + REPORT_DELAY_MS;
}

/* Returns the wait of a peer for another peer of the same stage. */
static struct link wait_of(const struct monitor_stage *stage, const struct monitor_peer *peer)
{
    if (peer->wait == SHUFFLE_PEER_WAIT_BARRIER && peer->awaited != peer->node) {
        return (struct link){stage, monitor_find_peer(stage, peer->awaited), NEED_BARRIER, 0};
    }
    if (peer->receiver != peer->node && peer->wait != SHUFFLE_PEER_WAIT_RESUME) {
        return (struct link){stage, monitor_find_peer(stage, peer->receiver), NEED_CREDIT, 0};
    }
    return (struct link){.peer = NULL};
}

/* Lets the peer's progress count in the other stages of its process. */
static void share_progress(const struct monitor_view *view, const struct monitor_peer *peer)
{
    if (peer == NULL || !peer->is_attached) {
        return;
    }
    for (size_t i = 0; i < view->stages_count; i++) {
        struct monitor_peer *sibling = monitor_find_peer(view->stages[i], peer->node);

        if (sibling != NULL && sibling->is_attached && sibling->process == peer->process) {
            sibling->quiet_ms = MIN(sibling->quiet_ms, peer->quiet_ms);
        }
    }
}

/* Shares the progress of the peers that are awaited, or that are held back by a slower peer. A
 * brief wait does not count, because even a heartbeat causes one. */
static void share_real_work(const struct monitor_view *view, const struct monitor_stage *stage)
{
    for (size_t i = 0; i < stage->peers_count; i++) {
        const struct monitor_peer *peer = &stage->peers[i];

        if (MAX(peer->awaited_percent, peer->waiting_percent) >= MONITOR_SLOW_PERCENT ||
                peer->held_ms >= MONITOR_LONG_WAIT_MS) {
            share_progress(view, peer);
        }
        if (peer->wait == SHUFFLE_PEER_WAIT_BARRIER && waited_ms(peer) >= MONITOR_LONG_WAIT_MS) {
            share_progress(view, wait_of(stage, peer).peer);
        }
    }
}

/* Returns what the awaited peer is itself waiting for, in any stage. */
static struct link next_link(struct link link)
{
    const struct monitor_stage *other = link.peer->waits_in;
    struct link next = wait_of(link.stage, link.peer);

    if (next.peer == NULL && other != NULL && monitor_find_peer(other, link.peer->node) != NULL) {
        next = wait_of(other, monitor_find_peer(other, link.peer->node));
    }
    next.duration_ms = link.duration_ms;
    return next;
}

/* Returns how long the awaited peer has done nothing that could end the wait. */
static uint64_t idle_ms(struct link link)
{
    if (link.need == NEED_BARRIER && link.stage->congestion[0] != '\0' &&
            !is_unresponsive(link.peer)) {
        return 0; /* The barrier may be on its way. */
    }
    if (!link.peer->is_attached || link.peer->wait == SHUFFLE_PEER_WAIT_RESUME) {
        return UINT64_MAX;
    }
    /* A peer that has paused a sender cannot read from it before its own barrier is sent. */
    if (link.need == NEED_CREDIT && (link.peer->wait != SHUFFLE_PEER_WAIT_BARRIER ||
                                            link.peer->awaited != link.peer->node)) {
        return link.peer->read_ms;
    }
    return link.peer->quiet_ms;
}

/* Follows a chain to its last link. In a cycle, the blame falls on the peer that is awaited by the
 * member with the fewest completed alignments. */
static struct link follow(struct link link)
{
    struct link earliest = link;
    uint64_t fewest = UINT64_MAX;

    for (int i = 0; i < CHAIN_MAX; i++) {
        struct link next;

        link.duration_ms = MIN(link.duration_ms, idle_ms(link));
        if (link.peer->wait == SHUFFLE_PEER_WAIT_RESUME) {
            link.need = NEED_RESUME;
            link.duration_ms = MIN(link.duration_ms, waited_ms(link.peer));
            return link;
        }
        next = next_link(link);
        if (next.peer == NULL || is_unresponsive(link.peer)) {
            return link;
        }
        if (link.peer->alignments < fewest) {
            fewest = link.peer->alignments;
            earliest = next;
        }
        link = next;
    }
    earliest.duration_ms = link.duration_ms;
    return earliest;
}

/* Returns the first link of the peer's wait in an alignment. */
static struct link alignment_of(const struct monitor_stage *stage, struct monitor_peer *peer)
{
    struct link link = {stage, NULL, NEED_BARRIER, waited_ms(peer)};

    if (peer->wait == SHUFFLE_PEER_WAIT_RESUME) {
        link.peer = peer;
    } else if (peer->wait == SHUFFLE_PEER_WAIT_BARRIER) {
        link.peer = monitor_find_peer(stage, peer->awaited);
    }
    /* A program that keeps reading may well have decided to do without an absent peer. */
    if (link.peer != NULL && !link.peer->is_attached) {
        link.duration_ms = MIN(link.duration_ms, peer->read_ms);
    }
    return link;
}

struct stall {
    struct link cause;
    uint64_t waiter;
};

/* Follows one wait, and keeps it if it is the longest stall so far. */
static void examine(struct stall *longest, uint64_t waiter, struct link link)
{
    if (link.peer == NULL || link.duration_ms < MONITOR_LONG_WAIT_MS) {
        return;
    }
    link = follow(link);
    if (link.duration_ms < MONITOR_LONG_WAIT_MS) {
        return;
    }
    link.peer->awaited_percent = 100; /* The measured share leaves out the waits of a flush. */
    if (link.need != NEED_CREDIT) {
        link.peer->late_ms = MAX(link.peer->late_ms, link.duration_ms);
    }
    if (link.duration_ms > longest->cause.duration_ms) {
        *longest = (struct stall){link, waiter};
    }
}

static const char *action_of(struct link cause)
{
    if (cause.need == NEED_CREDIT) {
        return "read its messages";
    }
    if (cause.need == NEED_RESUME) {
        return "resume its senders";
    }
    return cause.peer->is_attached ? "send its barrier" : "return and send its barrier";
}

static void blame(struct monitor_stage *stage, struct stall stall)
{
    bool is_elsewhere = stall.cause.stage != stage;

    stage->wait = (struct monitor_wait){.node = stall.waiter,
            .duration_ms = stall.cause.duration_ms,
            .reason = {SHUFFLE_WAIT_SINK_NOT_READING, stall.cause.peer->node}};
    (void)snprintf(stage->wait.text, sizeof(stage->wait.text),
            "waiting for the peer on node %" PRIu64 " to %s%s%s", stall.cause.peer->node,
            action_of(stall.cause), is_elsewhere ? " in stage " : "",
            is_elsewhere ? stall.cause.stage->name : "");
}

/* Replaces the wait that the nodes have reported with the stage's longest stall, if it has one. */
static void find_stall(struct monitor_stage *stage)
{
    struct monitor_peer *awaited = monitor_find_peer(stage, stage->wait.reason.node);
    struct stall longest = {.waiter = 0};

    if (stage->wait.node != 0 && stage->wait.reason.code != SHUFFLE_WAIT_SINK_NOT_READING &&
            stage->wait.duration_ms >= MONITOR_LONG_WAIT_MS) {
        return;
    }
    /* The sender that waits longest may be an ordinary source. */
    if (awaited != NULL && stage->wait.reason.code == SHUFFLE_WAIT_SINK_NOT_READING) {
        awaited->held_ms = stage->wait.duration_ms;
    }
    for (size_t i = 0; i < stage->peers_count; i++) {
        struct monitor_peer *peer = &stage->peers[i];

        if (!monitor_is_broken_link(stage->wait.reason)) {
            examine(&longest, peer->node, alignment_of(stage, peer));
        }
        if (peer->is_attached) {
            examine(&longest, stage->wait.node,
                    (struct link){stage, peer, NEED_CREDIT, peer->held_ms});
        }
    }
    if (longest.waiter != 0) {
        blame(stage, longest);
    } else if (awaited != NULL && awaited->is_attached) {
        stage->wait = (struct monitor_wait){.node = 0};
    }
}

/* A wait for more peers, or for a `resume` that holds back no message, is a stall only while
 * nothing moves in the whole stage. */
static void find_standstill(struct monitor_stage *stage)
{
    uint64_t quiet_ms = stage_quiet_ms(stage);

    if (stage->wait.duration_ms >= MONITOR_LONG_WAIT_MS || stage->congestion[0] != '\0') {
        return;
    }
    for (size_t i = 0; i < stage->peers_count; i++) {
        struct monitor_peer *peer = &stage->peers[i];
        uint64_t duration_ms = MIN(waited_ms(peer), quiet_ms);
        bool is_longest = duration_ms > stage->wait.duration_ms;

        if (duration_ms < MONITOR_LONG_WAIT_MS) {
            continue;
        }
        peer->is_wait_a_stall = peer->wait == SHUFFLE_PEER_WAIT_PEERS;
        if (peer->wait == SHUFFLE_PEER_WAIT_ALIGNED) {
            peer->late_ms = MAX(peer->late_ms, duration_ms);
            if (is_longest) {
                blame(stage, (struct stall){{stage, peer, NEED_RESUME, duration_ms}, peer->node});
            }
        } else if (peer->wait == SHUFFLE_PEER_WAIT_PEERS && is_longest) {
            stage->wait = (struct monitor_wait){.node = peer->node,
                    .duration_ms = duration_ms,
                    .reason.code = SHUFFLE_WAIT_MORE_SINKS};
            (void)snprintf(stage->wait.text, sizeof(stage->wait.text),
                    "waiting until the stage has %" PRIu64 " peers", peer->awaited);
        }
    }
}

/* --- states and the verdict --- */

static bool is_waiting(const struct monitor_peer *peer)
{
    bool awaits_itself = peer->wait == SHUFFLE_PEER_WAIT_ALIGNED ||
                         (peer->wait == SHUFFLE_PEER_WAIT_BARRIER && peer->awaited == peer->node);

    if (peer->waiting_percent >= MONITOR_SLOW_PERCENT) {
        return true;
    }
    if (peer->waits_in != NULL && peer->quiet_ms >= MONITOR_LONG_WAIT_MS) {
        return true;
    }
    return waited_ms(peer) >= MONITOR_LONG_WAIT_MS && !awaits_itself;
}

static enum monitor_peer_state state_of(
        const struct monitor_view *view, const struct node *n, const struct monitor_peer *peer)
{
    const struct monitor_member *asked = monitor_view_member(view, peer->node);
    const struct gossip_member *m = node_member(n, peer->node);
    bool has_answered = peer->node == n->options.id || (asked != NULL && asked->has_answered);

    if (!has_answered && m != NULL && !node_member_has_left(m)) {
        return PEER_UNKNOWN;
    }
    if (!peer->is_attached && peer->has_crashed_last) {
        return PEER_CRASHED;
    }
    if (!peer->is_attached && !peer->has_sender) {
        return PEER_GONE;
    }
    if (is_unresponsive(peer)) {
        return PEER_UNRESPONSIVE;
    }
    if (peer->late_ms > 0 && peer->is_attached) {
        return PEER_BLOCKING;
    }
    if (is_waiting(peer)) {
        return PEER_WAITING;
    }
    if (peer->awaited_percent >= MONITOR_SLOW_PERCENT) {
        return PEER_SLOW;
    }
    if (!peer->is_attached) {
        return PEER_UNKNOWN;
    }
    if (peer->is_leaving) {
        return PEER_LEAVING;
    }
    /* The program may keep sending although its receiving thread has died. */
    return peer->silent_ms >= MONITOR_LONG_WAIT_MS ? PEER_SLOW : PEER_RUNNING;
}

/* Sets the states, and removes the peers that have gone and left nothing to report. */
static void set_states(
        const struct monitor_view *view, const struct node *n, struct monitor_stage *stage)
{
    for (size_t i = stage->peers_count; i > 0; i--) {
        struct monitor_peer *peer = &stage->peers[i - 1];

        peer->state = state_of(view, n, peer);
        if (peer->state == PEER_GONE && peer->late_ms == 0 && peer->crashed.crashes == 0 &&
                peer->lost_messages == 0) {
            array_remove(stage->peers, &stage->peers_count, i - 1, 1, sizeof(*peer));
        }
    }
}

/* Returns the peer that makes the stage fail, or NULL. That is the latest crash of a loop, or else
 * the earliest open crash, which may have caused the others. */
static const struct monitor_peer *find_failure(const struct monitor_stage *stage)
{
    const struct monitor_peer *looping = NULL;
    const struct monitor_peer *open = NULL;

    for (size_t i = 0; i < stage->peers_count; i++) {
        const struct monitor_peer *peer = &stage->peers[i];

        if (peer->crashed.is_loop &&
                (looping == NULL || peer->crashed.age_ms < looping->crashed.age_ms)) {
            looping = peer;
        }
        if (peer->has_open_crash && (open == NULL || peer->crashed.age_ms > open->crashed.age_ms)) {
            open = peer;
        }
    }
    return looping != NULL ? looping : open;
}

/* The verdict names the peer that has been unresponsive for the longest time. If all peers respond,
 * it names a slow peer for which a sender is waiting. */
static struct monitor_verdict judge_readers(const struct monitor_stage *stage)
{
    struct monitor_verdict verdict = {.named = NULL};

    for (size_t i = 0; i < stage->peers_count; i++) {
        const struct monitor_peer *peer = &stage->peers[i];
        uint64_t stuck_ms = MIN(peer->silent_ms, peer->quiet_ms);

        if (peer->state == PEER_UNRESPONSIVE && stuck_ms >= verdict.stuck_ms) {
            verdict = (struct monitor_verdict){.named = peer, .stuck = peer, .stuck_ms = stuck_ms};
        } else if (peer->state == PEER_SLOW && peer->awaited_percent >= MONITOR_SLOW_PERCENT &&
                   verdict.named == NULL && stage->congestion[0] == '\0') {
            verdict.named = peer;
        }
    }
    return verdict;
}

static bool is_stuck(const struct monitor_peer *peer)
{
    return peer->state == PEER_UNRESPONSIVE || peer->state == PEER_BLOCKING;
}

/* Returns how long the stuck peer, or else the whole stage, has done nothing to end a stall. */
static uint64_t still_ms(const struct monitor_stage *stage, const struct monitor_peer *stuck)
{
    uint64_t duration_ms = stage_quiet_ms(stage);

    if (stuck != NULL) {
        duration_ms = stuck->held_ms > 0 ? stuck->read_ms : stuck->quiet_ms;
    }
    return duration_ms == UINT64_MAX ? 0 : duration_ms;
}

static struct monitor_verdict judge(const struct monitor_stage *stage)
{
    const struct monitor_peer *cause = monitor_find_peer(stage, stage->wait.reason.node);
    const struct monitor_peer *failed = find_failure(stage);
    struct monitor_verdict verdict = judge_readers(stage);

    if (stage->wait.duration_ms >= MONITOR_LONG_WAIT_MS) {
        verdict.named = cause;
        verdict.stuck_ms = MAX(verdict.stuck_ms, stage->wait.duration_ms);
        /* A wait for more peers, or for a peer that keeps crashing, is only a symptom of a failure.
         * Any other stall takes precedence. */
        if (stage->wait.reason.code != SHUFFLE_WAIT_MORE_SINKS) {
            verdict.stuck = cause != NULL && is_stuck(cause) ? cause : NULL;
            failed = cause != NULL && cause->crashed.is_loop ? cause : NULL;
        }
    }
    if (failed != NULL) {
        verdict.named = failed;
        verdict.is_failing = true;
    }
    verdict.still_ms = still_ms(stage, verdict.stuck);
    return verdict;
}

void monitor_peers_complete(struct monitor_view *view, const struct node *n)
{
    add_incidents(view, n);
    for (size_t i = 0; i < view->stages_count; i++) {
        share_real_work(view, view->stages[i]);
    }
    /* A chain can end in another stage, so all stalls must be known before any state is set. */
    for (size_t i = 0; i < view->stages_count; i++) {
        find_stall(view->stages[i]);
        find_standstill(view->stages[i]);
    }
    for (size_t i = 0; i < view->stages_count; i++) {
        set_states(view, n, view->stages[i]);
        view->stages[i]->verdict = judge(view->stages[i]);
    }
}
