/* Serialisation of a run's samples and moments, which a worker process sends to its parent. */
#include <stdarg.h>

#include "node/sim/scenario/run_internal.h"

/* --- writing ------------------------------------------------------------------------- */

void run_add_sample(struct run *r, enum scenario_measure measure, uint64_t value)
{
    const int64_t sample[] = {measure, (int64_t)value};

    (void)fwrite(sample, sizeof(sample), 1, r->out);
}

void run_report(struct run *r, uint64_t at_ms, const char *kind, const char *format, ...)
{
    struct scenario_moment m = {.at_ms = at_ms};
    va_list args;

    (void)snprintf(m.kind, sizeof(m.kind), "%s", kind);
    va_start(args, format);
    (void)vsnprintf(m.text, sizeof(m.text), format, args);
    va_end(args);
    run_add_sample(r, SCENARIO_MOMENT, at_ms);
    (void)fwrite(&m, sizeof(m), 1, r->out);
}

const char *run_nodes_text(const struct scenario_nodes *nodes, char text[static RUN_NODES_BYTES])
{
    enum {
        SPARE_BYTES = 24, /* Room for one more range, or for three dots. */
    };
    size_t used = (size_t)snprintf(
            text, RUN_NODES_BYTES, "node%s", scenario_count_nodes(nodes) == 1 ? "" : "s");
    char comma = ' ';
    uint64_t last;

    for (uint64_t node = 1; node <= SCENARIO_NODES_MAX; node = last + 1) {
        last = node;
        if (!nodes->has[node]) {
            continue;
        }
        while (last < SCENARIO_NODES_MAX && nodes->has[last + 1]) {
            last++;
        }
        if (used + SPARE_BYTES > RUN_NODES_BYTES) {
            (void)snprintf(text + used, RUN_NODES_BYTES - used, ",...");
            break;
        }
        used += (size_t)snprintf(text + used, RUN_NODES_BYTES - used,
                last == node ? "%c%" PRIu64 : "%c%" PRIu64 "-%" PRIu64, comma, node, last);
        comma = ',';
    }
    return text;
}

/* --- reading ------------------------------------------------------------------------- */

/* Inserts a moment in order of time, because moments may be reported late. */
static void add_moment(struct scenario_result *all, const struct scenario_moment *m)
{
    size_t i = all->moments_count;

    if (i == SCENARIO_MOMENTS_MAX) {
        all->moments_left_out++;
        return;
    }
    all->moments = grow(all->moments, i, sizeof(all->moments[0]));
    for (; i > 0 && all->moments[i - 1].at_ms > m->at_ms; i--) {
        all->moments[i] = all->moments[i - 1];
    }
    all->moments[i] = *m;
    all->moments_count++;
}

bool scenario_result_read(struct scenario_result *all, FILE *in)
{
    int64_t sample[2]; /* The measure and the value, as run_add_sample writes them. */
    struct scenario_moment moment;

    while (fread(sample, sizeof(sample), 1, in) == 1) {
        if (sample[0] == SCENARIO_END) {
            all->runs++;
            return true;
        }
        if (sample[0] < SCENARIO_MEASURES) {
            struct scenario_samples *samples = &all->samples[sample[0]];

            samples->values = grow(samples->values, samples->count, sizeof(sample[0]));
            samples->values[samples->count++] = sample[1];
        } else if (fread(&moment, sizeof(moment), 1, in) == 1 && all->runs == 0) {
            add_moment(all, &moment);
        }
    }
    return false;
}

void scenario_result_close(struct scenario_result *r)
{
    for (size_t i = 0; i < SCENARIO_MEASURES; i++) {
        free(r->samples[i].values);
    }
    free(r->moments);
    *r = (struct scenario_result){0};
}
