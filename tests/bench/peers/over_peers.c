/* Weft's peers, in the stage $STAGE. */
#include <stdlib.h>

#include "clients/c/weft.h"
#include "transport.h"

enum {
    DRAIN_MESSAGES = 256,
};

static struct weft_peers *peers;

static void check(int result)
{
    if (result != WEFT_OK) {
        mesh_require(false, weft_peers_error(peers));
    }
}

void transport_open(unsigned self)
{
    uint64_t nodes[PROGRAMS];
    size_t count;

    (void)self;
    peers = weft_peers_open(NULL, getenv("STAGE"));
    check(weft_peers_list(peers, PROGRAMS, nodes, PROGRAMS, &count));
}

void transport_send(unsigned to, const void *record, size_t size)
{
    check(weft_peers_send_to(peers, to, record, size));
}

void transport_send_barrier(unsigned to, struct stamp stamp)
{
    check(weft_peers_fan_out_barrier(
            peers, &(uint64_t){to}, 1, &(struct weft_barrier){.checkpoint = stamp.number}, NULL));
}

/* RESET only says that another program has finished first. */
static void pass_on(const struct weft_message *m)
{
    if (m->kind == WEFT_MESSAGE_RECORD) {
        mesh_on_message(m->record.data, m->record.size);
    } else if (m->kind == WEFT_MESSAGE_BARRIER) {
        mesh_on_message(&(struct stamp){m->from, m->barrier.checkpoint}, sizeof(struct stamp));
    } else {
        mesh_require(m->kind == WEFT_MESSAGE_RESET, "a stream has broken");
    }
}

void transport_receive(bool may_wait)
{
    struct weft_message messages[DRAIN_MESSAGES];
    size_t count;

    if (may_wait) {
        check(weft_peers_recv(peers, messages));
        pass_on(messages);
        return;
    }
    do {
        check(weft_peers_drain(peers, messages, DRAIN_MESSAGES, &count));
        for (size_t i = 0; i < count; i++) {
            pass_on(&messages[i]);
        }
    } while (count > 0);
}

void transport_close(void)
{
    check(weft_peers_flush(peers));
    weft_peers_close(peers);
}
