#include "shuffle/link/introduction.h"

#include <assert.h>

#include "base/macros.h"
#include "shuffle/link/internal.h"

/* --- the connecting side --- */

void shuffle_introduction_request(struct shuffle_pool *pool, uint64_t node)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);

    assert(remote != NULL && remote->is_registered);
    remote->introduction.is_requested = true;
    remote->introduction.pause_ms = 0;
    remote->introduction.next_ms = 0;
}

static bool is_due(const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    return !pool->leaving && pool->introductions.count < SHUFFLE_INTRODUCTIONS_MAX &&
           !remote->introduction.is_running && pool->now_ms >= remote->introduction.next_ms &&
           shuffle_connect_may_connect(pool, remote);
}

void shuffle_introduction_start(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        const struct addr *gossip, uint64_t history)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);
    struct shuffle_remote_introduction *attempt;
    struct shuffle_link *link;

    assert(remote != NULL && remote->introduction.is_requested);
    pool->now_ms = now_ms;
    link = is_due(pool, remote) ? shuffle_link_open(pool, true, &remote->registered_addr) : NULL;
    if (link == NULL) {
        return;
    }
    link->node = node;
    link->dialect = SHUFFLE_WEFT_DIALECT;
    link->is_introduction = true;
    pool->introductions.count++;
    pool->introductions.gossip = *gossip;
    pool->introductions.history = history;

    attempt = &remote->introduction;
    attempt->is_running = true;
    attempt->pause_ms = MAX(attempt->pause_ms * 2, pool->options.reconnect_min_ms);
    attempt->pause_ms = MIN(attempt->pause_ms, pool->options.reconnect_max_ms);
    attempt->next_ms = now_ms + attempt->pause_ms;
    (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_CONNECT, NULL);
}

int shuffle_introduction_push(struct shuffle_pool *pool, struct shuffle_link *link,
        const struct shuffle_wire_greet *greet)
{
    char address[ADDR_TEXT_BYTES];
    uint8_t greeting[SHUFFLE_GREET_MAX];
    struct writer w = writer_of(greeting, sizeof(greeting));

    shuffle_wire_encode(&w, SHUFFLE_TAG_GREET, greet);
    assert(!w.failed);
    return shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_INTRODUCE,
            &(struct shuffle_wire_introduce){.history = pool->introductions.history,
                    .address = bytes_text(addr_format(&pool->introductions.gossip, address)),
                    .greeting = writer_bytes(&w)});
}

void shuffle_introduction_ended(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending)
{
    shuffle_link_remote(pool, link)->introduction.is_running = false;
    pool->introductions.count--;
    if (shuffle_close_reason_advice(ending->reason) != SHUFFLE_ADVICE_WAIT) {
        (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_NOT_INTRODUCED, ending);
    }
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
