#include "shuffle/tables/key_owners.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/tables/member_table.h"

static_assert(SHUFFLE_SINKS_MAX <= UINT16_MAX,
        "an owner is an index of 16 bits, and so is the count on the wire");

enum {
    HEAD_BYTES = 12 + 2 + 4 + 8 + 8, /* The fixed part of the input for a placement id. */
    FLAG_PARTITIONS = 1,
};

struct shuffle_owner_table {
    struct shuffle_owner_table *older;
    size_t placements_count; /* the open placements that use this table */
    uint16_t *owners;
    size_t nodes_count;
    uint64_t nodes[]; /* For each sink, its node, or 0 if the sink gets no keys. */
};

/* Each fixed partition is one vnode, whatever the configured number is. */
static uint32_t count_vnodes(uint32_t configured, const struct shuffle_wire_sinks *sinks)
{
    return sinks->owners.size > 0 ? (uint32_t)sinks->owners.size : configured;
}

uint64_t shuffle_placement_id(uint32_t vnodes, const struct shuffle_wire_sinks *sinks)
{
    uint8_t text[HEAD_BYTES + SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES + SHUFFLE_PARTITIONS_MAX];
    struct writer w = writer_of(text, sizeof(text));

    writer_put(&w, bytes_text("weft-place-1"));
    writer_u16le(&w, SHUFFLE_HASH_XXH3);
    writer_u32le(&w, count_vnodes(vnodes, sinks));
    writer_u64le(&w, sinks->epoch);
    writer_u64le(&w, sinks->owners.size > 0 ? FLAG_PARTITIONS : 0);
    assert(w.size == HEAD_BYTES);
    writer_put(&w, sinks->packed);
    writer_put(&w, sinks->owners);
    assert(!w.failed);
    return hash_xxh3(writer_bytes(&w));
}

/* Returns the index of the sink that owns the vnode, because its rendezvous hash is the highest.
 * The sinks are sorted by node id, so the larger id wins a tie. */
static uint16_t owner_of(const struct shuffle_owner_table *table, uint32_t vnode)
{
    uint64_t best = 0;
    size_t owner = 0;

    for (size_t i = 0; i < table->nodes_count; i++) {
        const uint64_t words[] = {vnode, table->nodes[i]};
        uint64_t score = hash_words(words, COUNT_OF(words));

        if (score >= best && table->nodes[i] != 0) {
            best = score;
            owner = i;
        }
    }
    return (uint16_t)owner;
}

bool shuffle_placement_has_only_spares(const struct shuffle_wire_sinks *sinks)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        if ((shuffle_wire_sink_at(sinks, i).number & SHUFFLE_SINK_SPARE) == 0) {
            return false;
        }
    }
    return true;
}

/* Stores the `nodes` of the table for these sinks. */
static void list_nodes(const struct shuffle_wire_sinks *sinks, uint64_t *nodes)
{
    uint64_t keyless = shuffle_placement_has_only_spares(sinks) ? 0 : SHUFFLE_SINK_SPARE;

    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(sinks, i);

        nodes[i] = (id.number & keyless) == 0 ? id.node : 0;
    }
}

static void free_unused_tables(struct shuffle_owner_tables *tables, size_t kept_count)
{
    struct shuffle_owner_table **at = &tables->newest;
    size_t unused_count = 0;

    while (*at != NULL) {
        struct shuffle_owner_table *table = *at;

        if (table->placements_count == 0 && ++unused_count > kept_count) {
            *at = table->older;
            free(table->owners);
            free(table);
        } else {
            at = &table->older;
        }
    }
}

void shuffle_owner_tables_close(struct shuffle_owner_tables *tables)
{
    free_unused_tables(tables, 0);
    assert(tables->newest == NULL);
}

/* Finds or computes the table for the nodes of these sinks. */
static struct shuffle_owner_table *table_of(
        struct shuffle_owner_tables *tables, const struct shuffle_wire_sinks *sinks)
{
    size_t count = shuffle_wire_sinks_count(sinks);
    uint64_t nodes[SHUFFLE_SINKS_MAX];
    size_t nodes_bytes = count * sizeof(nodes[0]);
    struct shuffle_owner_table *table;

    list_nodes(sinks, nodes);
    for (table = tables->newest; table != NULL; table = table->older) {
        if (table->nodes_count == count && memcmp(table->nodes, nodes, nodes_bytes) == 0) {
            return table;
        }
    }
    free_unused_tables(tables, SHUFFLE_UNUSED_TABLES_MAX);
    table = xcalloc(1, sizeof(*table) + nodes_bytes);
    table->nodes_count = count;
    memcpy(table->nodes, nodes, nodes_bytes);
    table->owners = xmalloc(tables->vnodes * sizeof(*table->owners));
    for (uint32_t v = 0; v < tables->vnodes; v++) {
        table->owners[v] = owner_of(table, v);
    }
    table->older = tables->newest;
    tables->newest = table;
    return table;
}

void shuffle_placement_copy_with_owners(
        struct shuffle_wire_sinks *copy, const struct shuffle_wire_sinks *sinks)
{
    size_t size = sinks->packed.size + sinks->owners.size;
    struct writer w = writer_of(xmalloc(size), size);
    struct bytes packed = writer_copy(&w, sinks->packed);
    struct bytes owners = writer_copy(&w, sinks->owners);

    shuffle_placement_free_sinks(copy);
    *copy = (struct shuffle_wire_sinks){.epoch = sinks->epoch, .packed = packed, .owners = owners};
}

void shuffle_placement_copy_sinks(
        struct shuffle_wire_sinks *copy, const struct shuffle_wire_sinks *sinks)
{
    shuffle_placement_copy_with_owners(
            copy, &(struct shuffle_wire_sinks){.epoch = sinks->epoch, .packed = sinks->packed});
}

void shuffle_placement_free_sinks(const struct shuffle_wire_sinks *copy)
{
    free((void *)(uintptr_t)copy->packed.data);
}

void shuffle_placement_init(struct shuffle_placement *p, struct shuffle_owner_tables *tables,
        const struct shuffle_wire_sinks *sinks)
{
    size_t count = shuffle_wire_sinks_count(sinks);
    uint32_t vnodes = count_vnodes(tables->vnodes, sinks);

    assert(vnodes > 0 && count > 0 && count <= SHUFFLE_SINKS_MAX);
    *p = (struct shuffle_placement){
            .vnodes = vnodes, .has_partitions = sinks->owners.size > 0, .sinks_count = count};
    shuffle_placement_copy_sinks(&p->sinks, sinks);
    p->id = shuffle_placement_id(vnodes, sinks);
    p->vnode_mask = (vnodes & (vnodes - 1)) == 0 ? vnodes - 1 : 0;
    if (!p->has_partitions) {
        p->table = table_of(tables, sinks);
        p->table->placements_count++;
        p->owners = p->table->owners;
        return;
    }
    p->owners = xmalloc(vnodes * sizeof(*p->owners));
    for (uint32_t v = 0; v < vnodes; v++) {
        p->owners[v] = sinks->owners.data[v];
        assert(p->owners[v] < count);
    }
}

void shuffle_placement_close(struct shuffle_placement *p)
{
    if (p->table != NULL) {
        p->table->placements_count--;
    } else {
        free(p->owners);
    }
    shuffle_placement_free_sinks(&p->sinks);
    *p = (struct shuffle_placement){0};
}

uint64_t shuffle_placement_fullest_percent(const struct shuffle_placement *p)
{
    uint32_t owned[SHUFFLE_SINKS_MAX] = {0};
    uint64_t most = 0;

    assert(p->vnodes > 0);
    for (uint32_t v = 0; v < p->vnodes; v++) {
        owned[p->owners[v]]++;
        most = MAX(most, owned[p->owners[v]]);
    }
    return (100 * most * p->sinks_count + p->vnodes - 1) / p->vnodes;
}
