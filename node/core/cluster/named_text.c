#include "node/core/cluster/named_text.h"

#include <ctype.h>

#include "node/core/cluster/member_view.h"

static bool is_unique(const struct node *n, uint64_t id, struct bytes name)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t other;

        if (gossip_member_node_id(m, &other) && other != id &&
                bytes_equal(node_member_value(m, "node:name"), name)) {
            return false;
        }
    }
    return true;
}

/* Only a single word is inserted, because released clients search messages for certain phrases. */
static void put_name(struct writer *out, const struct node *n, uint64_t id)
{
    struct bytes name = node_value_of(n, id, "node:name");
    bool is_word = name.size > 0 && bytes_is_utf8(name);

    for (size_t i = 0; i < name.size; i++) {
        is_word = is_word && name.data[i] > ' ';
    }
    if (is_word && is_unique(n, id, name)) {
        writer_put(out, bytes_text(" ("));
        writer_put(out, name);
        writer_u8(out, ')');
    }
}

static struct bytes take_word(struct bytes *rest)
{
    struct bytes word = bytes_cut(rest, ' ');

    if (word.data == NULL) {
        word = *rest;
        rest->size = 0;
    }
    return word;
}

struct bytes node_named_text(const struct node *n, struct bytes text, struct writer out)
{
    enum {
        NO_ID,
        ONE_ID,
        ID_LIST
    } expected = NO_ID;
    const struct bytes gossip_prefix = bytes_text("node-");
    struct bytes previous = bytes_text("");
    bool is_quoted = false;

    for (struct bytes rest = text; rest.size > 0;) {
        size_t size = rest.size;
        struct bytes word = take_word(&rest);
        struct bytes bare = word;
        uint64_t id;
        bool is_id;

        while (bare.size > 0 && ispunct(bare.data[bare.size - 1]) != 0) {
            bare.size--;
        }
        is_id = bytes_starts_with(bare, gossip_prefix)
                        ? bytes_to_u64(bytes_skip(bare, gossip_prefix.size), &id)
                        : expected != NO_ID && bytes_to_u64(bare, &id);
        writer_put(&out, bare);
        if (is_id && !is_quoted && !bytes_starts_with(rest, bytes_text("("))) {
            put_name(&out, n, id);
        }
        writer_put(&out, bytes_of(word.data + bare.size, size - rest.size - bare.size));
        for (size_t i = 0; i < word.size; i++) {
            is_quoted = is_quoted != (word.data[i] == '"');
        }
        if (bytes_equal_text(word, "node") && !bytes_equal_text(previous, "forget")) {
            expected = ONE_ID;
        } else if (bytes_equal_text(word, "nodes")) {
            expected = ID_LIST;
        } else if (expected != ID_LIST ||
                   !(is_id ? bare.size == word.size || word.data[bare.size] == ','
                           : bytes_equal_text(word, "and"))) {
            expected = NO_ID;
        }
        previous = word;
    }
    return out.failed ? text : writer_bytes(&out);
}
