#include "node/core/cluster/named_text.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

static bool is_unique(const struct node *n, uint64_t id, struct bytes name)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t other;

        if (gossip_member_node_id(m, &other) && other != id &&
                bytes_equal(node_member_value(m, NODE_NAME_KEY), name)) {
            return false;
        }
    }
    return true;
}

/* Only a single word is inserted, because older clients search messages for certain phrases. */
const char *node_name_suffix(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES])
{
    struct bytes name = node_value_of(n, id, NODE_NAME_KEY);
    bool is_word =
            name.size > 0 && name.size + sizeof(" ()") <= NODE_PEER_BYTES && bytes_is_utf8(name);

    for (size_t i = 0; i < name.size; i++) {
        is_word = is_word && name.data[i] > ' ';
    }
    text[0] = '\0';
    if (is_word && is_unique(n, id, name)) {
        (void)snprintf(text, NODE_PEER_BYTES, " (%.*s)", (int)name.size, (const char *)name.data);
    }
    return text;
}

/* Returns the offset at which the first "node ID" ends, or 0 if there is none before a command. */
static size_t find_mention(struct bytes text, uint64_t id)
{
    char mention[NODE_PEER_BYTES];
    size_t size = (size_t)snprintf(mention, sizeof(mention), "node %" PRIu64, id);

    for (size_t at = 0; at < text.size; at++) {
        struct bytes rest = bytes_skip(text, at);

        if (at > 0 && text.data[at - 1] != ' ') {
            continue;
        }
        if (bytes_starts_with(rest, bytes_text("weft "))) {
            return 0;
        }
        if (bytes_starts_with(rest, bytes_text(mention)) &&
                (rest.size == size || isdigit(rest.data[size]) == 0)) {
            return at + size;
        }
    }
    return 0;
}

struct bytes node_named_text(
        const struct node *n, uint64_t id, struct bytes text, struct writer out)
{
    size_t end = id == 0 ? 0 : find_mention(text, id);
    char suffix[NODE_PEER_BYTES];

    if (end == 0) {
        return text;
    }
    writer_put(&out, bytes_of(text.data, end));
    writer_put(&out, bytes_text(node_name_suffix(n, id, suffix)));
    writer_put(&out, bytes_skip(text, end));
    return out.failed ? text : writer_bytes(&out);
}
