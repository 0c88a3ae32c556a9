#include "tests/sim/commits/progress.h"

static bool is_final(const char *name)
{
    return name[0] != '.';
}

static uint64_t count_in_file(const struct progress *p, const struct world_file *file)
{
    uint64_t records = 0;

    if (p->node == 0) {
        return file->count;
    }
    for (size_t i = 0; i < file->count; i++) {
        records += p->w->programs[file->records[i].source]->node == p->node ? 1 : 0;
    }
    return records;
}

static uint64_t count_records(const struct progress *p)
{
    const struct recvs *all = recvs_of(p->w);
    uint64_t records = 0;

    for (size_t i = 0; i < all->count; i++) {
        const struct world_entries *files = &all->items[i]->directory.now;
        size_t count = strcmp(all->items[i]->stage, p->stage) == 0 ? files->count : 0;

        for (size_t k = 0; k < count; k++) {
            records += is_final(files->items[k].name) ? count_in_file(p, files->items[k].file) : 0;
        }
    }
    return records;
}

struct progress progress_of_node(struct world *w, const char *stage, uint64_t node)
{
    struct progress p = {.w = w, .stage = stage, .node = node, .since_ms = world_now_ms(w)};

    p.records = count_records(&p);
    return p;
}

struct progress progress_of(struct world *w, const char *stage)
{
    return progress_of_node(w, stage, 0);
}

uint64_t progress_update(struct progress *p)
{
    uint64_t records = count_records(p);

    if (records != p->records) {
        p->records = records;
        p->since_ms = world_now_ms(p->w);
    }
    return world_now_ms(p->w) - p->since_ms;
}

void progress_print(const struct progress *p)
{
    struct world *w = p->w;

    (void)fprintf(w->options.out,
            "seed %" PRIu64 ": at %" PRIu64 " ms, stage %s has stood still for "
            "%" PRIu64 " ms or more, with %" PRIu64 " records in files\n",
            w->options.seed, world_now_ms(w), p->stage, world_now_ms(w) - p->since_ms, p->records);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *n = world_node(w, i);

        if (n == NULL) {
            continue;
        }
        (void)fprintf(w->options.out, "node %" PRIu64 " reports:\n", i);
        for (size_t k = 0; k < n->commit.waiting.count; k++) {
            const struct stage_reason *wait = &n->commit.waiting.items[k];

            (void)fprintf(w->options.out, "  %.*s %.*s\n", (int)wait->stage.size,
                    (const char *)wait->stage.data, (int)wait->text.size,
                    (const char *)wait->text.data);
        }
    }
    agreement_print(w);
}
