#include "shuffle/link/introduction.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "base/macros.h"
#include "shuffle/link/internal.h"

static int push(struct shuffle_pool *pool, struct shuffle_link *link, const struct addr *gossip,
        uint64_t history, struct bytes greeting)
{
    char address[ADDR_TEXT_BYTES];

    return shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_INTRODUCE,
            &(struct shuffle_wire_introduce){.history = history,
                    .address = bytes_text(addr_format(gossip, address)),
                    .greeting = greeting});
}

/* --- the connecting side --- */

static struct shuffle_remote_introduction *introduction_of(struct shuffle_pool *pool, uint64_t node)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);

    assert(remote != NULL && remote->is_registered);
    return &remote->introduction;
}

void shuffle_introduction_repeat(struct shuffle_pool *pool, uint64_t node)
{
    struct shuffle_remote_introduction *attempt = introduction_of(pool, node);

    if (attempt->request_number == 0) {
        attempt->request_number = ++pool->introductions.requests_count;
    }
    attempt->next_ms = 0;
}

void shuffle_introduction_request(struct shuffle_pool *pool, uint64_t node)
{
    struct shuffle_remote_introduction *attempt = introduction_of(pool, node);

    attempt->is_requested = true;
    attempt->pause_ms = 0;
    shuffle_introduction_repeat(pool, node);
}

/* A silent address stays a retry even if a program keeps registering it. */
static enum shuffle_attempt_kind kind_of_next(const struct shuffle_remote *remote)
{
    if (addr_equal(&remote->introduction.silent_addr, &remote->registered_addr)) {
        return SHUFFLE_ATTEMPT_AFTER_SILENCE;
    }
    return remote->introduction.request_number != 0 ? SHUFFLE_ATTEMPT_FIRST : SHUFFLE_ATTEMPT_RETRY;
}

static bool has_room(const struct shuffle_pool *pool, enum shuffle_attempt_kind kind)
{
    if (kind == SHUFFLE_ATTEMPT_FIRST) {
        return pool->introductions.running[kind] < SHUFFLE_FIRST_INTRODUCTIONS_MAX;
    }
    return pool->introductions.running[kind] < SHUFFLE_RETRIED_INTRODUCTIONS_MAX;
}

bool shuffle_introduction_is_due(
        const struct shuffle_pool *pool, uint64_t now_ms, const struct shuffle_remote *remote)
{
    const struct shuffle_remote_introduction *attempt = &remote->introduction;

    return attempt->is_requested && !attempt->is_running && now_ms >= attempt->next_ms &&
           !pool->leaving && has_room(pool, kind_of_next(remote)) &&
           shuffle_connect_may_connect(pool, remote);
}

bool shuffle_introduction_precedes(const struct shuffle_remote *a, const struct shuffle_remote *b)
{
    if (a->introduction.request_number != b->introduction.request_number) {
        return a->introduction.request_number > b->introduction.request_number;
    }
    return a->introduction.next_ms < b->introduction.next_ms;
}

bool shuffle_introduction_start(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        const struct addr *gossip, uint64_t history)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);
    struct shuffle_remote_introduction *attempt;
    struct shuffle_link *link;

    assert(remote != NULL && shuffle_introduction_is_due(pool, now_ms, remote));
    pool->now_ms = now_ms;
    link = shuffle_link_open(pool, true, &remote->registered_addr);
    if (link == NULL) {
        return false;
    }
    link->node = node;
    link->dialect = SHUFFLE_WEFT_DIALECT;
    link->is_introduction = true;

    attempt = &remote->introduction;
    attempt->is_running = true;
    attempt->kind = kind_of_next(remote);
    attempt->request_number = 0;
    attempt->history = history;
    attempt->started_ms = now_ms;
    attempt->pause_ms = MAX(attempt->pause_ms * 2, pool->options.reconnect_min_ms);
    attempt->pause_ms = MIN(attempt->pause_ms, pool->options.reconnect_max_ms);
    attempt->next_ms = now_ms + attempt->pause_ms;
    pool->introductions.running[attempt->kind]++;
    pool->introductions.gossip = *gossip;
    (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_CONNECT, NULL);
    return true;
}

int shuffle_introduction_push(struct shuffle_pool *pool, struct shuffle_link *link,
        const struct shuffle_wire_greet *greet)
{
    uint8_t greeting[SHUFFLE_GREET_MAX];
    struct writer w = writer_of(greeting, sizeof(greeting));

    shuffle_wire_encode(&w, SHUFFLE_TAG_GREET, greet);
    assert(!w.failed);
    return push(pool, link, &pool->introductions.gossip, introduction_of(pool, link->node)->history,
            writer_bytes(&w));
}

void shuffle_introduction_on_offer(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    static const struct shuffle_ending ending = {SHUFFLE_CLOSE_NONE, SHUFFLE_DROP_COUNT, ""};
    struct shuffle_wire_introduce offer;

    if (introduction_of(pool, link->node)->history != SHUFFLE_HISTORY_WANTED ||
            !shuffle_wire_decode(SHUFFLE_TAG_INTRODUCE, frame->payload, &offer) ||
            offer.history == 0 || offer.history == SHUFFLE_HISTORY_WANTED) {
        shuffle_link_reject_frame(
                pool, link, SHUFFLE_DROP_MALFORMED, frame->tag, frame->payload.size);
        return;
    }
    shuffle_link_emit(pool, link, SHUFFLE_POOL_ANSWERED, &ending)->history = offer.history;
    shuffle_link_end(pool, link, &ending);
}

/* Returns true if the failure differs from the previous one. `text` is empty after a success. */
static bool note_failure(
        struct shuffle_remote_introduction *attempt, const struct addr *address, const char *text)
{
    bool is_new = strncmp(attempt->failure, text, sizeof(attempt->failure) - 1) != 0 ||
                  !addr_equal(&attempt->failed_addr, address);

    (void)snprintf(attempt->failure, sizeof(attempt->failure), "%s", text);
    attempt->failed_addr = *address;
    return is_new;
}

void shuffle_introduction_ended(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending)
{
    struct shuffle_remote_introduction *attempt = introduction_of(pool, link->node);
    bool is_accepted = ending->reason == SHUFFLE_CLOSE_INTRODUCED;
    bool is_silent = ending->reason == SHUFFLE_CLOSE_LOST &&
                     pool->now_ms - attempt->started_ms >= pool->options.connect_timeout_ms / 2;
    bool is_new = note_failure(attempt, &link->address, is_accepted ? "" : ending->text);

    attempt->is_running = false;
    attempt->silent_addr = is_silent ? link->address : (struct addr){.family = ADDR_NONE};
    pool->introductions.running[attempt->kind]--;
    if (ending->reason == SHUFFLE_CLOSE_LOST) {
        attempt->accepted_ms = 0;
    } else if (is_accepted && attempt->accepted_ms == 0) {
        attempt->accepted_ms = pool->now_ms;
    }
    if (is_accepted || is_new ||
            shuffle_close_reason_advice(ending->reason) != SHUFFLE_ADVICE_WAIT) {
        (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_ANSWERED, ending);
    }
}

void shuffle_introduction_succeeded(struct shuffle_pool *pool, uint64_t node)
{
    introduction_of(pool, node)->accepted_ms = 0;
}

/* --- the accepting side --- */

void shuffle_introduction_receive(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    struct shuffle_wire_introduce introduce;
    struct shuffle_pool_action *action;
    struct addr gossip;

    link->dialect = SHUFFLE_WEFT_DIALECT;
    if (!shuffle_wire_decode(SHUFFLE_TAG_INTRODUCE, frame->payload, &introduce) ||
            !addr_parse(introduce.address, &gossip) || !addr_is_target(&gossip)) {
        shuffle_link_reject_frame(
                pool, link, SHUFFLE_DROP_MALFORMED, frame->tag, frame->payload.size);
        return;
    }
    if (shuffle_handshake_check_greeting(pool, link, frame->tag, introduce.greeting)) {
        action = shuffle_link_emit(pool, link, SHUFFLE_POOL_INTRODUCED, NULL);
        action->address = gossip;
        action->history = introduce.history;
    }
}

void shuffle_introduction_answer(struct shuffle_pool *pool, uint32_t number,
        enum shuffle_close_reason reason, const char *text)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    if (link != NULL && !shuffle_link_is_closing(link)) {
        shuffle_link_reject(pool, link, reason, SHUFFLE_DROP_COUNT, "%s", text);
    }
}

void shuffle_introduction_offer(
        struct shuffle_pool *pool, uint32_t number, const struct addr *gossip, uint64_t history)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    if (link != NULL && !shuffle_link_is_closing(link)) {
        /* If the offer is lost for lack of memory, the other node asks again. */
        (void)push(pool, link, gossip, history, bytes_of(NULL, 0));
        shuffle_introduction_answer(
                pool, number, SHUFFLE_CLOSE_BUSY, "this node has a commit history");
    }
}
