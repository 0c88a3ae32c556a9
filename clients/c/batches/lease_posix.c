#include "clients/c/batches/lease_posix.h"

#include "base/clock_posix.h"
#include "base/macros.h"
#include "base/text/json_walk.h"
#include "clients/c/stream_posix.h"

enum {
    ANSWER_MS = 200, /* This is short, because an attached sink reads no records meanwhile. */
    REQUEST_MS = 250, /* The pause between two requests for the same epoch. */
    POLL_MAX_MS = 100,
};

uint64_t lease_now_ms(void)
{
    return clock_now_ms(CLOCK_BOOTTIME);
}

/* --- for the program --- */

bool lease_admit(struct lease *l, uint64_t gaps)
{
    bool is_admitted;

    (void)pthread_mutex_lock(l->mutex);
    is_admitted = lease_now_ms() < l->until_ms && gaps == l->gaps;
    l->is_busy = is_admitted;
    l->is_wanted = !is_admitted;
    if (is_admitted && l->is_single) {
        l->until_ms = 0;
        l->is_single = false;
    }
    (void)pthread_mutex_unlock(l->mutex);
    return is_admitted;
}

/* --- for the sink's thread --- */

void lease_extend(struct lease *l, uint64_t held_ms)
{
    (void)pthread_mutex_lock(l->mutex);
    l->until_ms = MAX(l->until_ms, held_ms + LEASE_MS);
    (void)pthread_mutex_unlock(l->mutex);
}

/* Renewing an unused lease adds no gap, so that a slow look-up of the number cannot starve it. */
void lease_allow_one(struct lease *l)
{
    (void)pthread_mutex_lock(l->mutex);
    l->gaps += !l->is_single;
    l->is_single = true;
    l->until_ms = lease_now_ms() + LEASE_MS;
    (void)pthread_mutex_unlock(l->mutex);
}

void lease_revoke(struct lease *l)
{
    (void)pthread_mutex_lock(l->mutex);
    l->until_ms = 0;
    l->is_single = false;
    (void)pthread_mutex_unlock(l->mutex);
}

bool lease_needs_probe(const struct lease *l)
{
    return l->is_wanted && lease_now_ms() >= l->until_ms;
}

/* --- probes --- */

static bool call(struct client *client, const struct request *request, struct client_answer *answer)
{
    return stream_ask(client, request, client_now_ms() + ANSWER_MS, answer);
}

/* Reads the node's latest epoch. An `epoch` that is not decided yet is requested as well. */
static bool read_decided(struct client *client, uint64_t epoch, uint64_t *decided)
{
    struct client_answer answer;

    return call(client, &(struct request){.command = REQUEST_OUTCOME, .epoch = epoch}, &answer) &&
           json_walk_digits(answer.json, "decided", decided);
}

/* A hash below the number of partitions selects the partition with that index. Nobody holds a
 * partition that no longer exists. */
static enum lease_verdict check_owner(struct client *client, const struct lease_question *q)
{
    const struct request request = {
            .command = REQUEST_OWNER, .stage = q->stage, .hash = q->partition.index};
    struct client_answer answer;
    uint64_t holder = 0;
    uint64_t epoch = 0;
    uint64_t count;

    if (!call(client, &request, &answer) || json_walk_field(answer.json, "was_paused").size > 0) {
        return LEASE_PENDING;
    }
    if (bytes_to_u64(json_walk_field(answer.json, "partitions"), &count) &&
            count == q->partition.count) {
        (void)json_walk_digits(answer.json, "node", &holder);
        (void)json_walk_digits(answer.json, "epoch", &epoch);
    }
    if (holder != q->holder) {
        return LEASE_PENDING;
    }
    return epoch > q->latest ? LEASE_OUTDATED : LEASE_CONFIRMED;
}

static enum lease_verdict await_epoch(
        struct lease_probe *p, struct client *client, const struct lease_question *q)
{
    bool is_due = lease_now_ms() >= p->request_ms;
    uint64_t decided;

    if (is_due) {
        p->request_ms = lease_now_ms() + REQUEST_MS;
    }
    if (!read_decided(client, is_due ? p->epoch : 0, &decided) || decided < p->epoch) {
        return LEASE_PENDING;
    }
    p->epoch = 0;
    /* An epoch that took long may be an old one that the network has held back. */
    p->is_repeated = !p->is_repeated && lease_now_ms() - p->began_ms > LEASE_MS;
    return p->is_repeated ? LEASE_PENDING : check_owner(client, q);
}

/* An epoch is requested only if it is likely to confirm the lease. */
static enum lease_verdict begin_round(
        struct lease_probe *p, struct client *client, const struct lease_question *q)
{
    enum lease_verdict verdict = check_owner(client, q);
    uint64_t decided;

    if (verdict != LEASE_CONFIRMED) {
        return verdict;
    }
    p->began_ms = lease_now_ms();
    p->request_ms = p->began_ms;
    if (!read_decided(client, 0, &decided)) {
        return LEASE_PENDING;
    }
    p->epoch = decided + 1;
    return await_epoch(p, client, q);
}

enum lease_verdict lease_probe_step(struct lease_probe *p, const struct lease_question *question)
{
    enum lease_verdict verdict;
    struct client client;
    int rc = stream_connect(&client, question->socket, NULL);

    if (rc != 0) {
        return rc == ERR_FULL ? LEASE_PENDING : LEASE_NO_NODE;
    }
    verdict = p->epoch == 0 ? begin_round(p, &client, question) : await_epoch(p, &client, question);
    client_close(&client);
    return verdict;
}

uint64_t lease_probe_pause_ms(const struct lease_probe *p)
{
    uint64_t pause_ms = 1 + (lease_now_ms() - p->began_ms) / 8;

    return MIN(pause_ms, POLL_MAX_MS);
}
