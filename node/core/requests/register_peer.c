/* The request register_peer, with which a program sets the address of another node. The connection
 * pool stores the address as it does for the setting shuffle.peer, until the node stops. */
#include "node/core/requests/request.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/core/cluster/introductions.h"

enum {
    ANSWER_BYTES = 64 + ADDR_TEXT_BYTES,
};

static size_t count_other_registrations(const struct shuffle_remotes *peers, uint64_t id)
{
    size_t count = 0;

    for (size_t i = 0; i < peers->count; i++) {
        if (peers->items[i]->is_registered && peers->items[i]->id != id) {
            count++;
        }
    }
    return count;
}

static int check_id(const struct node *n, uint64_t id, struct error *err)
{
    if (id == 0) {
        return error_set(err, ERR_INVALID,
                "a peer needs a node id from 1 to 2^64-1, which in JSON is a string of digits");
    }
    if (id == n->options.id) {
        return error_set(
                err, ERR_INVALID, "node %" PRIu64 " is the local node, which needs no address", id);
    }
    if (count_other_registrations(&n->pool.remotes, id) >= NODE_REGISTERED_MAX) {
        return error_set(err, ERR_FULL,
                "%d peers are already registered, which is the limit; restart the node to remove "
                "them",
                NODE_REGISTERED_MAX);
    }
    return 0;
}

static int read_address(struct bytes text, struct addr *address, struct error *err)
{
    if (addr_parse(text, address) && addr_is_target(address)) {
        return 0;
    }
    text = request_excerpt(text);
    return error_set(err, ERR_INVALID,
            "\"%.*s\" is not the IP address and port of a node, such as 192.0.2.7:7742 or "
            "[2001:db8::7]:7742",
            (int)text.size, (const char *)text.data);
}

void node_request_register_peer(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    char answer[ANSWER_BYTES];
    char text[ADDR_TEXT_BYTES];
    struct addr address;
    struct error err;
    int code;

    if (check_id(n, r->node, &err) != 0 || read_address(r->address, &address, &err) != 0) {
        node_refuse_request(n, client, call, 1, "%s", err.text);
        return;
    }
    (void)addr_format(&address, text);
    code = shuffle_pool_register(&n->pool, n->now_ms, r->node, &address);
    if (code == ERR_FULL) {
        node_refuse_request(n, client, call, 1,
                "the node already knows %zu other nodes, which is the limit",
                n->pool.remotes.count);
        return;
    }
    if (code != 0) {
        node_refuse_request(n, client, call, 1, "%s is the address of the local node", text);
        return;
    }
    node_introductions_request(n, r->node);
    (void)snprintf(
            answer, sizeof(answer), "{\"node\":\"%" PRIu64 "\",\"address\":\"%s\"}", r->node, text);
    node_answer(n, client, call, 0, true, bytes_text(answer));
}
