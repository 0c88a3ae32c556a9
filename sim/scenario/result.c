/* The result of `weft sim`. A worker process writes a run's samples and moments, and its parent
 * reads them and prints the report. */
#include <stdarg.h>

#include "base/macros.h"
#include "base/sort.h"
#include "base/text/format.h"
#include "base/text/write_json.h"
#include "sim/scenario/run_internal.h"

enum {
    LINES_MAX = 60, /* At most this many moments of the first run are printed. */
    QUOTED_BYTES = 4096,
    PERCENTILES = 3,
};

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
    char comma = ' ';

    (void)snprintf(text, RUN_NODES_BYTES, "node%s", scenario_count_nodes(nodes) == 1 ? "" : "s");
    for (uint64_t node = 1; node <= SCENARIO_NODES_MAX; node++) {
        uint64_t first = node;

        if (!nodes->has[node]) {
            continue;
        }
        while (node < SCENARIO_NODES_MAX && nodes->has[node + 1]) {
            node++;
        }
        if (strlen(text) + SPARE_BYTES > RUN_NODES_BYTES) {
            format_append(text, RUN_NODES_BYTES, ",...");
            break;
        }
        format_append(text, RUN_NODES_BYTES,
                first == node ? "%c%" PRIu64 : "%c%" PRIu64 "-%" PRIu64, comma, first, node);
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
    while (i > 0 && all->moments[i - 1].at_ms > m->at_ms) {
        i--;
    }
    *ARRAY_PUSH_AT(all->moments, all->moments_count, i) = *m;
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

            *ARRAY_PUSH(samples->values, samples->count) = sample[1];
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

/* --- statistics --- */

static const struct {
    const char *json;
    const char *text;
    const char *(*format)(uint64_t value, char text[static FORMAT_TEXT_BYTES]);
} measures[SCENARIO_MEASURES] = {
        [SCENARIO_DEATH_DETECTION] = {"dead_known_ms", "until all nodes know of a death",
                format_ms},
        [SCENARIO_RECONVERGENCE] = {"one_again_ms", "until all nodes agree after a healing",
                format_ms},
        [SCENARIO_FALSE_DEATHS] = {"false_deaths", "false declarations of death", format_count},
        [SCENARIO_STALE] = {"stale_ms", "longest time with an outdated key", format_ms},
        [SCENARIO_UNCOMMITTED] = {"uncommitted_ms", "longest time without a committed checkpoint",
                format_ms},
        [SCENARIO_CONFIRMED] = {"records_confirmed", "records confirmed", format_count},
        [SCENARIO_LOST] = {"records_lost", "records reported lost", format_count},
        [SCENARIO_UNREPORTED] = {"records_untold",
                "unconfirmed records of sources whose nodes died", format_count},
        [SCENARIO_BYTES] = {"sent_bytes_per_s", "gossip per node and second", format_bytes},
};

static const struct {
    const char *name;
    size_t percent;
} percentiles[PERCENTILES] = {{"p50", 50}, {"p99", 99}, {"max", 100}};

struct statistics {
    size_t count;
    size_t never;
    int64_t values[PERCENTILES]; /* All are SCENARIO_NEVER if there are no samples. */
};

static struct statistics statistics_of(const struct scenario_samples *samples)
{
    struct statistics found = {.count = samples->count};

    if (found.count > 0) {
        qsort(samples->values, found.count, sizeof(int64_t), sort_compare_id);
    }
    while (found.never < found.count &&
            samples->values[found.count - 1 - found.never] == SCENARIO_NEVER) {
        found.never++;
    }
    for (size_t i = 0; i < PERCENTILES; i++) {
        size_t above = found.count * (100 - percentiles[i].percent) / 100;

        found.values[i] =
                found.count == 0 ? SCENARIO_NEVER : samples->values[found.count - 1 - above];
    }
    return found;
}

/* --- text -------------------------------------------------------------------------- */

static void print_table(
        const struct scenario_result *all, const struct columns_style *style, FILE *out)
{
    static const struct column heads[] = {
            {"", false, 0}, {"p50", true, 0}, {"p99", true, 0}, {"max", true, 0}, {"of", true, 0}};
    char text[FORMAT_TEXT_BYTES];
    struct columns c;

    columns_init(&c, heads, COUNT_OF(heads), style);
    for (enum scenario_measure m = 0; m < SCENARIO_MEASURES; m++) {
        struct statistics found = statistics_of(&all->samples[m]);

        if (found.count == 0) {
            continue;
        }
        columns_cell(&c, bytes_text(measures[m].text));
        for (size_t i = 0; i < PERCENTILES; i++) {
            bool is_never = found.values[i] == SCENARIO_NEVER;

            columns_coloured(&c,
                    bytes_text(is_never ? "never"
                                        : measures[m].format((uint64_t)found.values[i], text)),
                    is_never ? COLUMNS_BAD : COLUMNS_PLAIN);
        }
        columns_cell(&c, bytes_text(format_count(found.count, text)));
    }
    columns_finish(&c, out);
}

/* Observations are indented, events are not. */
static void print_moment(const struct scenario_moment *m, FILE *out)
{
    uint64_t minutes = m->at_ms / 60000;
    char time[48];
    int size = minutes < 60 ? snprintf(time, sizeof(time), "%" PRIu64, minutes)
                            : snprintf(time, sizeof(time), "%" PRIu64 ":%02" PRIu64, minutes / 60,
                                      minutes % 60);

    (void)snprintf(time + size, sizeof(time) - (size_t)size, ":%02" PRIu64 ".%03" PRIu64,
            m->at_ms / 1000 % 60, m->at_ms % 1000);
    (void)fprintf(out, "%12s  %s", time, strcmp(m->kind, "event") == 0 ? "" : "  ");
    columns_put_text(bytes_text(m->text), out);
    (void)fputc('\n', out);
}

void scenario_result_print(struct scenario_result *all, const struct scenario *s,
        const struct columns_style *style, FILE *out)
{
    size_t printed = MIN(all->moments_count, LINES_MAX);
    size_t more = all->moments_count - printed + all->moments_left_out;
    char texts[3][FORMAT_TEXT_BYTES];

    columns_put_text(bytes_text(s->conf->file), out);
    (void)fprintf(out, ": %s node%s for %s, gossip every %s; ", format_count(s->nodes, texts[0]),
            s->nodes == 1 ? "" : "s", format_ms(s->duration_ms, texts[1]),
            format_ms(s->conf->gossip.interval_ms, texts[2]));
    if (s->runs == 1) {
        (void)fprintf(out, "seed %" PRIu64 "\n\nEvents:\n\n", s->seed);
    } else {
        (void)fprintf(out,
                "%" PRIu64 " runs, seeds %" PRIu64 " to %" PRIu64
                "\n\nEvents of the first run:\n\n",
                s->runs, s->seed, s->seed + s->runs - 1);
    }
    for (size_t i = 0; i < printed; i++) {
        print_moment(&all->moments[i], out);
    }
    if (more > 0) {
        (void)fprintf(out, "%12s  and %zu more: -o json has %s\n", "", more,
                all->moments_left_out > 0 ? "a part of them" : "them");
    }
    (void)fprintf(out, "\nMeasurements%s:\n\n", s->runs == 1 ? "" : " of all runs");
    print_table(all, style, out);
}

/* --- JSON ---------------------------------------------------------------------------- */

static void print_measure_json(
        const struct scenario_result *all, enum scenario_measure measure, FILE *out)
{
    struct statistics found = statistics_of(&all->samples[measure]);

    (void)fprintf(out, "%s\"%s\":{\"samples\":%zu,\"never\":%zu", measure == 0 ? "" : ",",
            measures[measure].json, found.count, found.never);
    for (size_t i = 0; i < PERCENTILES; i++) {
        (void)fprintf(out, ",\"%s\":", percentiles[i].name);
        if (found.values[i] == SCENARIO_NEVER) {
            (void)fputs("null", out);
        } else {
            (void)fprintf(out, "%" PRId64, found.values[i]);
        }
    }
    (void)fputc('}', out);
}

void scenario_result_print_json(struct scenario_result *all, const struct scenario *s, FILE *out)
{
    char quoted[QUOTED_BYTES];

    (void)fprintf(out,
            "{\"file\":%s,\"nodes\":%" PRIu64 ",\"duration_ms\":%" PRIu64
            ",\"interval_ms\":%" PRIu64 ",\"runs\":%" PRIu64 ",\"seed\":\"%" PRIu64
            "\",\"measures\":{",
            json_quote(bytes_text(s->conf->file), quoted, sizeof(quoted)), s->nodes, s->duration_ms,
            s->conf->gossip.interval_ms, s->runs, s->seed);
    for (enum scenario_measure m = 0; m < SCENARIO_MEASURES; m++) {
        print_measure_json(all, m, out);
    }
    (void)fputs("},\"moments\":[", out);
    for (size_t i = 0; i < all->moments_count; i++) {
        const struct scenario_moment *m = &all->moments[i];

        (void)fprintf(out, "%s{\"at_ms\":%" PRIu64 ",\"kind\":\"%s\",\"text\":%s}",
                i == 0 ? "" : ",", m->at_ms, m->kind,
                json_quote(bytes_text(m->text), quoted, sizeof(quoted)));
    }
    (void)fprintf(out, "],\"moments_left_out\":%zu}\n", all->moments_left_out);
}
