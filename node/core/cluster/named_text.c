#include "node/core/cluster/named_text.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

enum {
    /* A name that is truncated to this size is too long to be inserted. */
    ESCAPED_BYTES = 2 * NODE_PEER_BYTES,
};

static bool is_unique(const struct node *n, uint64_t id, struct bytes name)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t other = node_member_id(m);

        if (other != 0 && other != id && bytes_equal(node_member_value(m, NODE_NAME_KEY), name)) {
            return false;
        }
    }
    return true;
}

/* Returns the name to insert, or an empty text. The name is written to `out`, with its control
 * characters escaped. Only a single word is inserted, because older clients search messages for
 * certain phrases. */
static struct bytes find_name(const struct node *n, uint64_t id, char out[static ESCAPED_BYTES])
{
    struct bytes name = node_value_of(n, id, NODE_NAME_KEY);
    struct bytes escaped = bytes_text(format_printable(name, out, ESCAPED_BYTES));
    bool is_word =
            name.size > 0 && escaped.size + sizeof(" ()") <= NODE_PEER_BYTES && bytes_is_utf8(name);

    for (size_t i = 0; i < name.size; i++) {
        is_word = is_word && name.data[i] > ' ';
    }
    return is_word && is_unique(n, id, name) ? escaped : bytes_text("");
}

const char *node_name_suffix(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES])
{
    char escaped[ESCAPED_BYTES];
    struct bytes name = find_name(n, id, escaped);

    text[0] = '\0';
    if (name.size > 0) {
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

/* Appends the name of the node in the first "(node ID)", unless it only repeats the id, as the
 * names of `weft dev` do. */
static struct bytes append_name(const struct node *n, struct bytes text, struct writer out)
{
    const struct bytes prefix = bytes_text("node ");
    struct bytes rest = text;
    char plain[NODE_PEER_BYTES];
    char escaped[ESCAPED_BYTES];
    struct bytes mention;
    struct bytes name;
    uint64_t id;

    (void)bytes_cut(&rest, '(');
    mention = bytes_cut(&rest, ')');
    if (!bytes_starts_with(mention, prefix) ||
            !bytes_to_u64(bytes_skip(mention, prefix.size), &id)) {
        return text;
    }
    name = find_name(n, id, escaped);
    (void)snprintf(plain, sizeof(plain), "node%" PRIu64, id);
    if (name.size == 0 || bytes_equal_text(name, plain)) {
        return text;
    }
    writer_put(&out, text);
    writer_put(&out, bytes_text("; "));
    writer_put(&out, mention);
    writer_put(&out, bytes_text(" is named "));
    writer_put(&out, name);
    return out.failed ? text : writer_bytes(&out);
}

struct bytes node_named_group_text(
        const struct node *n, uint64_t id, struct bytes text, struct writer out)
{
    if (id != 0 && find_mention(text, id) != 0) {
        return node_named_text(n, id, text, out);
    }
    return append_name(n, text, out);
}
