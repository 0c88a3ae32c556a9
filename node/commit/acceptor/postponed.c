#include "node/commit/acceptor/postponed.h"

#include <stdlib.h>
#include <string.h>

#include "base/deadline.h"
#include "base/xmalloc.h"
#include "node/commit/state/action_queue.h"

void commit_postponed_add(struct commit *c, uint64_t now_ms, uint64_t peer)
{
    struct commit_postponed *p = &c->postponed;

    if (p->peers_count == 0) {
        size_t size = strlen(c->text) + 1;

        p->text = memcpy(xcalloc(size, 1), c->text, size);
        p->due_ms = now_ms + COMMIT_POSTPONE_MS;
    }
    p->peers = xreallocarray(p->peers, p->peers_count + 1, sizeof(*p->peers));
    p->peers[p->peers_count++] = peer;
}

void commit_postponed_flush(struct commit *c)
{
    const struct commit_postponed *p = &c->postponed;

    for (size_t i = 0; i < p->peers_count; i++) {
        commit_action_queue_push(c,
                (struct commit_action){.type = COMMIT_SEND, .peer = p->peers[i], .text = p->text});
    }
    commit_postponed_close(c);
}

bool commit_postponed_includes(const struct commit *c, uint64_t peer)
{
    for (size_t i = 0; i < c->postponed.peers_count; i++) {
        if (c->postponed.peers[i] == peer) {
            return true;
        }
    }
    return false;
}

uint64_t commit_postponed_deadline_ms(const struct commit *c)
{
    return c->postponed.peers_count == 0 ? DEADLINE_NEVER : c->postponed.due_ms;
}

void commit_postponed_close(struct commit *c)
{
    free(c->postponed.text);
    free(c->postponed.peers);
    c->postponed = (struct commit_postponed){.text = NULL};
}
