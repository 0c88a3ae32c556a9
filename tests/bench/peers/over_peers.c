/* Weft's peers, in the stage $STAGE. If $LENDING is set, records are lent and kept. */
#include <stdlib.h>
#include <string.h>

#include "clients/c/weft.h"
#include "transport.h"

enum {
    DRAIN_MESSAGES = 256,
};

static struct weft_peers *peers;
static bool is_lending;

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
    is_lending = getenv("LENDING") != NULL;
    peers = weft_peers_open(NULL, getenv("STAGE"));
    check(weft_peers_list(peers, PROGRAMS, nodes, PROGRAMS, &count));
}

/* Only the stamp differs between records, so the rest can be lent from where it is. */
static void lend(unsigned to, const char *record, size_t size)
{
    char *stamp = malloc(sizeof(struct stamp));
    const struct weft_record parts[] = {{stamp, sizeof(struct stamp)},
            {record + sizeof(struct stamp), size - sizeof(struct stamp)}};

    if (stamp == NULL) {
        abort();
    }
    memcpy(stamp, record, sizeof(struct stamp));
    check(weft_peers_send_parts(peers, to, parts, 2, free, stamp));
}

void transport_send(unsigned to, const void *record, size_t size)
{
    if (is_lending) {
        lend(to, record, size);
    } else {
        check(weft_peers_send_to(peers, to, record, size));
    }
}

void transport_send_barrier(unsigned to, struct stamp stamp)
{
    check(weft_peers_fan_out_barrier(
            peers, &(uint64_t){to}, 1, &(struct weft_barrier){.checkpoint = stamp.number}, NULL));
}

static void pass_on_kept(struct weft_record record)
{
    struct weft_kept *kept = weft_peers_keep(peers, &record);

    mesh_require(kept != NULL, "a record cannot be kept");
    mesh_on_message(record.data, record.size);
    weft_kept_free(kept);
}

/* RESET only says that another program has finished first. */
static void pass_on(const struct weft_message *m)
{
    if (m->kind == WEFT_MESSAGE_RECORD && is_lending) {
        pass_on_kept(m->record);
    } else if (m->kind == WEFT_MESSAGE_RECORD) {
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
