#include "shuffle/checkpoint/participant/requests.h"

#include <string.h>

#include "base/array.h"
#include "base/deadline.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"

enum {
    /* The most attempts that a draining leader makes to move its stages. */
    DRAIN_TRIES_MAX = 2,

    /* How long the leader waits for further sinks after the first new one. */
    GATHER_MS = 500,
    /* The least time since the previous attempt began. */
    GAP_MS = 1000,
    /* The `left_ms` of the first attempt. It doubles with each further attempt. */
    FIRST_LEFT_MS = 500,
    /* The pause after an attempt is this multiple of its `left_ms`. */
    WAIT_FACTOR = 4,
    /* After this many attempts the pause stops growing, at 256 s. */
    ROTATION_TRIES_MAX = 7,
    /* A commit counts as this many attempts. The resulting pause of 8 s lets the nodes publish the
     * new placements. */
    COMMITTED_TRIES = 3,
};

/* A pseudo-client that waits, like a program, until this node's stages have moved. */
static const uint32_t DRAIN_CLIENT = UINT32_MAX;

/* If no checkpoint was started, `entry` is NULL and `reason` explains why. */
static void answer_request(struct checkpoint *c, uint32_t client,
        const struct checkpoint_entry *entry, const char *reason)
{
    if (client != DRAIN_CLIENT) {
        checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_ANSWER,
                                   .client = client,
                                   .entry = entry,
                                   .text = reason});
    }
}

static void remove_client(struct checkpoint *c, size_t at)
{
    array_remove(
            c->requests.clients, &c->requests.clients_count, at, 1, sizeof(*c->requests.clients));
}

static size_t find_client(const struct checkpoint *c, uint32_t client)
{
    size_t i = 0;

    while (i < c->requests.clients_count && c->requests.clients[i].client != client) {
        i++;
    }
    return i;
}

static void add_client(struct checkpoint *c, uint64_t now_us, uint32_t client)
{
    c->requests.clients[c->requests.clients_count++] = (struct checkpoint_client){
            .client = client, .token = ++c->requests.token, .since_us = now_us};
    c->requests.due_us = now_us;
}

void checkpoint_requests_add(struct checkpoint *c, uint64_t now_us, uint32_t client)
{
    bool is_new = find_client(c, client) == c->requests.clients_count;

    if (is_new && c->requests.clients_count >= CHECKPOINT_CLIENTS_MAX) {
        answer_request(c, client, NULL, "too many programs are waiting for a checkpoint");
    } else if (is_new) {
        add_client(c, now_us, client);
    }
}

void checkpoint_requests_cancel(struct checkpoint *c, uint32_t client)
{
    size_t at = find_client(c, client);

    if (at < c->requests.clients_count) {
        remove_client(c, at);
    }
}

static bool has_unbound_client(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->requests.clients_count; i++) {
        if (!c->requests.clients[i].is_bound) {
            return true;
        }
    }
    return false;
}

/* --- at the leader --- */

bool checkpoint_is_requested(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        if (c->peers[i].has_requested) {
            return true;
        }
    }
    return has_unbound_client(c) || checkpoint_drain_is_wanted(c);
}

bool checkpoint_is_wanted(const struct checkpoint *c, uint64_t now_us)
{
    return checkpoint_is_requested(c) ||
           (c->options.interval_ms > 0 &&
                   now_us >= c->begun_us + checkpoint_us(c->options.interval_ms));
}

static void refuse_clients(struct checkpoint *c, const char *reason)
{
    size_t i = 0;

    while (i < c->requests.clients_count) {
        if (c->requests.clients[i].is_bound) {
            i++;
        } else {
            answer_request(c, c->requests.clients[i].client, NULL, reason);
            remove_client(c, i);
        }
    }
}

void checkpoint_requests_refuse(struct checkpoint *c, const char *reason)
{
    refuse_clients(c, reason);
    for (size_t i = 0; i < c->peers_count; i++) {
        c->peers[i].has_requested = false;
    }
    if (!c->requests.has_logged_refusal) {
        c->requests.has_logged_refusal = true;
        checkpoint_log(c, true, "cannot start a checkpoint: %s", reason);
    }
    if (checkpoint_drain_is_wanted(c)) {
        checkpoint_drain_ended(c, false);
    }
}

/* A request with a known token is a retransmission. During an attempt it is ignored, because that
 * attempt serves it; later it means that the member has missed the answer. Requests are accepted
 * even before this node has noticed that it leads. */
void checkpoint_requests_on_member(
        struct checkpoint *c, struct checkpoint_peer *peer, const struct control_request *request)
{
    bool is_new = request->asked > peer->token;

    if (!c->active || (!is_new && c->lead.state != LEADER_IDLE)) {
        return;
    }
    peer->has_requested = true;
    peer->token = is_new ? request->asked : peer->token;
    if (request->why == CONTROL_WHY_DRAIN) {
        checkpoint_stages_add(&c->leaving, request->stages, request->stages_count);
    }
}

/* --- at other nodes --- */

/* Delays the next request, so that a checkpoint that fails immediately is not requested in a tight
 * loop. */
static void delay_request(struct checkpoint *c, uint64_t now_us)
{
    c->requests.due_us = now_us + checkpoint_us(CHECKPOINT_RETRY_MS);
}

void checkpoint_requests_bind(struct checkpoint *c, uint64_t now_us, uint64_t token, bool is_joined)
{
    bool is_repeated = false;

    for (size_t i = 0; i < c->requests.clients_count; i++) {
        struct checkpoint_client *client = &c->requests.clients[i];

        if (client->is_bound || client->token > token) {
            continue;
        }
        client->is_bound = is_joined;
        if (!is_joined) {
            client->token = c->requests.token + 1;
            is_repeated = true;
        }
    }
    if (is_repeated) {
        c->requests.token++;
        delay_request(c, now_us);
    }
}

/* A draining node asks again if the attempt was not committed, or has left stages to move. */
void checkpoint_requests_answer(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_entry *entry, const struct control_announcement *outcome)
{
    size_t i = 0;

    while (i < c->requests.clients_count) {
        struct checkpoint_client *client = &c->requests.clients[i];

        if (!client->is_bound) {
            i++;
        } else if (client->client == DRAIN_CLIENT && entry->outcome != SHUFFLE_OUTCOME_COMMITTED) {
            client->is_bound = false;
            client->token = ++c->requests.token;
        } else if (client->client == DRAIN_CLIENT && checkpoint_drain_next_batch(c, outcome)) {
            remove_client(c, i);
            add_client(c, now_us, DRAIN_CLIENT);
        } else {
            answer_request(c, client->client, entry, NULL);
            remove_client(c, i);
        }
    }
}

/* Returns whether a local request has to be sent to another node that leads. */
static bool needs_leader(const struct checkpoint *c)
{
    return c->leader != 0 && c->leader != c->options.id && has_unbound_client(c);
}

/* A DRAIN request implies a BARRIER request. Only one of them is sent, because the leader would
 * ignore a second request with the same token. */
static void send_request(struct checkpoint *c, uint64_t now_us)
{
    struct control_request request = {.why = CONTROL_WHY_BARRIER, .asked = c->requests.token};
    size_t drain = find_client(c, DRAIN_CLIENT);
    char reason[CHECKPOINT_REASON_BYTES] = "";

    if (!checkpoint_peers_find(c, c->leader)->facts.speaks_weft) {
        checkpoint_reason_add(reason,
                "the leader, node %" PRIu64
                ", is a LaminarDB server, which does not accept checkpoint requests",
                c->leader);
    } else {
        (void)checkpoint_peers_is_minority(c, reason);
    }
    if (reason[0] != '\0') {
        refuse_clients(c, reason);
        return;
    }
    if (drain < c->requests.clients_count && !c->requests.clients[drain].is_bound) {
        request.why = CONTROL_WHY_DRAIN;
        request.stages = c->drain.stages.list;
        request.stages_count = c->drain.stages.count;
    }
    checkpoint_send_request(c, c->leader, &request);
    delay_request(c, now_us);
}

/* --- deadlines of programs --- */

static bool is_leader_unreached(const struct checkpoint *c)
{
    return c->leader != 0 && c->leader == c->unreached.leader;
}

static uint64_t wait_ms(const struct checkpoint *c)
{
    if (is_leader_unreached(c)) {
        return CHECKPOINT_UNREACHED_MS;
    }
    return c->leader == 0 ? CHECKPOINT_LEADERLESS_MS
                          : CHECKPOINT_LEADERLESS_MS + 2 * c->options.align_timeout_ms;
}

static uint64_t refuse_at_us(const struct checkpoint *c, const struct checkpoint_client *client)
{
    uint64_t since_us = client->since_us;

    if (client->is_bound) {
        return UINT64_MAX;
    }
    if (c->leader == 0 && c->leaderless_us > since_us) {
        since_us = c->leaderless_us;
    }
    return since_us + checkpoint_us(wait_ms(c));
}

static void refuse_late(struct checkpoint *c, uint32_t client)
{
    char reason[CHECKPOINT_REASON_BYTES] = "";

    if (c->leader == 0) {
        checkpoint_reason_add(
                reason, "the cluster has had no leader for %d s", CHECKPOINT_LEADERLESS_MS / 1000);
    } else if (is_leader_unreached(c)) {
        checkpoint_reason_add(reason, "the leader, node %" PRIu64 ", cannot be reached: %s",
                c->leader, c->unreached.reason);
    } else {
        checkpoint_reason_add(reason,
                "the leader, node %" PRIu64 ", has not started a checkpoint within %" PRIu64 " s",
                c->leader, wait_ms(c) / 1000);
    }
    answer_request(c, client, NULL, reason);
}

void checkpoint_requests_tick(struct checkpoint *c, uint64_t now_us)
{
    size_t i = 0;

    if (needs_leader(c) && now_us >= c->requests.due_us) {
        send_request(c, now_us);
    }
    while (i < c->requests.clients_count) {
        if (now_us >= refuse_at_us(c, &c->requests.clients[i])) {
            refuse_late(c, c->requests.clients[i].client);
            remove_client(c, i);
        } else {
            i++;
        }
    }
}

uint64_t checkpoint_requests_due(const struct checkpoint *c)
{
    uint64_t due_us = needs_leader(c) ? c->requests.due_us : UINT64_MAX;

    for (size_t i = 0; i < c->requests.clients_count; i++) {
        due_us = deadline_earlier(due_us, refuse_at_us(c, &c->requests.clients[i]));
    }
    return due_us;
}

/* --- draining --- */

/* Fills the batch with the first of our stages whose names sort after `after`. */
static void load_batch(struct checkpoint *c, struct bytes after)
{
    c->drain.stages.count = 0;
    for (size_t i = 0; i < c->sinks.count; i++) {
        if (bytes_compare(c->sinks.items[i].stage, after) > 0) {
            checkpoint_stages_add(&c->drain.stages, &c->sinks.items[i].stage, 1);
        }
    }
}

/* Returns how many stages at the start of the batch the checkpoint has dealt with. That may be
 * fewer than all, because a Prepare and a Commit have a limited size. A stage that has no sink on
 * another node gets no placement either. If the Commit places no stage of the batch, all stages
 * that the Prepare listed therefore count as done. */
static size_t count_handled(const struct checkpoint *c, const struct control_announcement *commit)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    const struct checkpoint_stages *batch = &c->drain.stages;
    size_t listed = 0;
    size_t placed = 0;

    while (listed < batch->count &&
            (attempt->rotate_count < CHECKPOINT_STAGES_MAX ||
                    array_has_bytes(attempt->rotate, attempt->rotate_count, batch->list[listed]))) {
        listed++;
    }
    while (placed < listed && commit->placements_count > 0 &&
            bytes_compare(batch->list[placed],
                    commit->placements[commit->placements_count - 1].stage) <= 0) {
        placed++;
    }
    return placed > 0 ? placed : listed;
}

bool checkpoint_drain_next_batch(struct checkpoint *c, const struct control_announcement *commit)
{
    size_t handled = count_handled(c, commit);
    uint8_t name[SHUFFLE_STAGE_MAX];

    if (handled > 0) {
        struct bytes last = c->drain.stages.list[handled - 1];

        memcpy(name, last.data, last.size);
        load_batch(c, bytes_of(name, last.size));
    }
    return c->drain.stages.count > 0;
}

static bool has_successor(const struct checkpoint *c)
{
    return checkpoint_peers_find_leader(c, false) != 0;
}

static void finish_drain(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_drain *drain = &c->drain;

    drain->state = CHECKPOINT_DRAIN_DONE;
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_DRAINED});
    if (drain->stages.count > 0 && !drain->is_moved && has_successor(c)) {
        add_client(c, now_us, DRAIN_CLIENT);
    }
}

void checkpoint_drain_begin(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_drain *drain = &c->drain;

    if (drain->state == CHECKPOINT_DRAIN_NONE) {
        load_batch(c, bytes_text(""));
        if (checkpoint_leads(c) && has_successor(c)) {
            drain->state = CHECKPOINT_DRAIN_MOVING;
            drain->deadline_us = now_us + checkpoint_us(CHECKPOINT_DRAIN_MS);
        } else {
            finish_drain(c, now_us);
        }
    }
}

bool checkpoint_drain_is_wanted(const struct checkpoint *c)
{
    return c->drain.state == CHECKPOINT_DRAIN_MOVING && c->drain.stages.count > 0 &&
           !c->drain.is_moved && c->drain.tries < DRAIN_TRIES_MAX;
}

void checkpoint_drain_ended(struct checkpoint *c, bool is_committed)
{
    c->drain.tries++;
    c->drain.is_moved |= is_committed;
}

void checkpoint_drain_tick(struct checkpoint *c, uint64_t now_us)
{
    if (c->drain.state == CHECKPOINT_DRAIN_MOVING &&
            (now_us >= c->drain.deadline_us || !checkpoint_leads(c) ||
                    (c->lead.state == LEADER_IDLE && !checkpoint_drain_is_wanted(c)))) {
        finish_drain(c, now_us);
    }
}

/* --- new sinks --- */

void checkpoint_rotation_schedule(struct checkpoint *c, uint64_t now_us, uint64_t due)
{
    struct checkpoint_rotation *r = &c->rotation;

    r->is_wanted = due != 0;
    if (r->is_wanted && due != r->due) {
        uint64_t gap_end_us = r->begun_us + checkpoint_us(GAP_MS);

        r->due = due;
        r->tries = 0;
        r->next_us = now_us + checkpoint_us(GATHER_MS);
        if (r->begun_us != 0 && gap_end_us > r->next_us) {
            r->next_us = gap_end_us;
        }
    }
}

uint64_t checkpoint_rotation_due(const struct checkpoint *c)
{
    return c->rotation.is_wanted ? c->rotation.next_us : UINT64_MAX;
}

/* LaminarDB members can answer only through gossip, which is slow, so an attempt that includes one
 * gets the usual time. */
uint64_t checkpoint_rotation_left_ms(const struct checkpoint *c, uint64_t usual_ms)
{
    uint64_t left_ms = (uint64_t)FIRST_LEFT_MS << c->rotation.tries;

    for (size_t i = 0; i < c->peers_count; i++) {
        if (checkpoint_peers_is_eligible(&c->peers[i]) && !c->peers[i].facts.speaks_weft) {
            return usual_ms;
        }
    }
    return left_ms < usual_ms ? left_ms : usual_ms;
}

void checkpoint_rotation_ended(struct checkpoint *c, uint64_t now_us, bool is_committed)
{
    struct checkpoint_rotation *r = &c->rotation;
    uint64_t wait_ms = (uint64_t)(WAIT_FACTOR * FIRST_LEFT_MS) << r->tries;

    r->tries += r->tries < ROTATION_TRIES_MAX ? 1 : 0;
    if (is_committed && r->tries < COMMITTED_TRIES) {
        r->tries = COMMITTED_TRIES;
        wait_ms = (uint64_t)(WAIT_FACTOR * FIRST_LEFT_MS) << (COMMITTED_TRIES - 1);
    }
    r->next_us = now_us + checkpoint_us(wait_ms);
}
