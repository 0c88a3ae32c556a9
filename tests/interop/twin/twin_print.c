#include "tests/interop/twin/twin_print.h"

#include <inttypes.h>
#include <stdio.h>

void twin_print_hex(struct bytes bytes)
{
    const char *digits = "0123456789abcdef";

    putchar('"');
    for (size_t i = 0; i < bytes.size; i++) {
        putchar(digits[bytes.data[i] >> 4]);
        putchar(digits[bytes.data[i] & 15]);
    }
    putchar('"');
}

static void print_id(const struct gossip_id *id)
{
    char text[ADDR_TEXT_BYTES];

    twin_print_hex(id->node_id);
    printf(",%" PRIu64 ",\"%s\"", id->generation, addr_format(&id->addr, text));
}

static void print_entry(
        struct bytes key, struct bytes value, uint64_t version, enum kv_status status)
{
    putchar('[');
    twin_print_hex(key);
    putchar(',');
    twin_print_hex(value);
    printf(",%" PRIu64 ",%d]", version, (int)status);
}

/* ---- messages ----------------------------------------------------------- */

static void print_digest_line(const struct gossip_digest_entry *line)
{
    putchar('[');
    print_id(&line->id);
    printf(",%" PRIu64 ",%" PRIu64 ",%" PRIu64 "]", line->heartbeat, line->last_gc,
            line->max_version);
}

static void print_node_delta(
        const struct gossip_node_delta *node, const struct gossip_entry *entries)
{
    putchar('[');
    print_id(&node->id);
    printf(",%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",[", node->last_gc, node->from_excluded,
            node->max_version);
    for (size_t i = 0; i < node->entry_count; i++) {
        const struct gossip_entry *e = &entries[node->first_entry + i];

        printf("%s", i > 0 ? "," : "");
        print_entry(e->key, e->value, e->version, e->status);
    }
    printf("]]");
}

static const char *type_name(enum gossip_type type)
{
    switch (type) {
    case GOSSIP_SYN:
        return "syn";
    case GOSSIP_SYN_ACK:
        return "synack";
    case GOSSIP_ACK:
        return "ack";
    case GOSSIP_BAD_CLUSTER:
        break;
    }
    return "badcluster";
}

void twin_print_message(const struct gossip_message *m)
{
    printf("{\"message\":{\"version\":%d,\"type\":\"%s\",\"cluster\":", (int)m->version,
            type_name(m->type));
    twin_print_hex(m->cluster);
    printf(",\"digest\":[");
    for (size_t i = 0; i < m->digest_count; i++) {
        printf("%s", i > 0 ? "," : "");
        print_digest_line(&m->digest[i]);
    }
    printf("],\"delta\":[");
    for (size_t i = 0; i < m->node_count; i++) {
        printf("%s", i > 0 ? "," : "");
        print_node_delta(&m->nodes[i], m->entries);
    }
    printf("],\"truncated\":%s}}\n", m->is_truncated ? "true" : "false");
}

/* ---- states ------------------------------------------------------------- */

static const char *liveness_of(const struct gossip_member *m)
{
    if (gossip_member_is_live(m)) {
        return "live";
    }
    return m->is_dead ? "dead" : "known";
}

static void print_tree(struct kv_tree tree)
{
    const struct kv_tree_node *node = kv_tree_lower_bound(tree, bytes_of(NULL, 0));

    for (const char *comma = ""; node != NULL; node = kv_tree_next(node), comma = ",") {
        const struct kv_entry *e = (const struct kv_entry *)node;

        printf("%s", comma);
        print_entry(node->key, e->value, e->version, e->status);
    }
}

static void print_member(const struct gossip_members *t, const struct gossip_member *m)
{
    const struct kv_state *s = &m->state;

    putchar('[');
    print_id(&m->id);
    printf(",%" PRIu64 ",%" PRIu64 ",%" PRIu64 ",\"%s\",%s,[", m->heartbeat, s->last_gc_version,
            s->max_version, liveness_of(m),
            gossip_member_is_scheduled_for_removal(t, m) ? "true" : "false");
    print_tree(s->by_key);
    printf("]]");
}

void twin_print_state(const struct gossip *g)
{
    printf("{\"members\":[");
    for (size_t i = 0; i < g->members.count; i++) {
        printf("%s", i > 0 ? "," : "");
        print_member(&g->members, g->members.list[i]);
    }
    puts("]}");
}
