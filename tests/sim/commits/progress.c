#include "tests/sim/commits/progress.h"

static bool is_final(const char *name)
{
    return name[0] != '.';
}

static uint64_t count_records(const struct world *w, const char *stage)
{
    const struct recvs *all = recvs_of(w);
    uint64_t records = 0;

    for (size_t i = 0; i < all->count; i++) {
        const struct world_entries *files = &all->items[i]->directory.now;

        for (size_t k = 0; k < files->count && strcmp(all->items[i]->stage, stage) == 0; k++) {
            records += is_final(files->items[k].name) ? files->items[k].file->count : 0;
        }
    }
    return records;
}

struct progress progress_of(struct world *w, const char *stage)
{
    return (struct progress){.w = w,
            .stage = stage,
            .records = count_records(w, stage),
            .since_ms = world_now_ms(w)};
}

uint64_t progress_update(struct progress *p)
{
    uint64_t records = count_records(p->w, p->stage);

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
