#include "tests/sim/experiments/tally.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    CELL_BYTES = 32,
    OUTPUT_LINES = 12, /* the end of the output of a failed trial */
};

void tally_close(struct tally *t)
{
    free(t->samples);
    free(t->output);
    free(t->failed_seeds);
}

static void add_sample(struct tally *t, double sample)
{
    if (t->samples_count == t->samples_capacity) {
        t->samples_capacity = 2 * t->samples_capacity + 64;
        t->samples = realloc(t->samples, t->samples_capacity * sizeof(t->samples[0]));
        assert(t->samples != NULL);
    }
    t->samples[t->samples_count++] = sample;
}

static void add_failure(struct tally *t, const struct job_result *result)
{
    t->failed_seeds = realloc(t->failed_seeds, (t->failed + 1) * sizeof(t->failed_seeds[0]));
    assert(t->failed_seeds != NULL);
    t->failed_seeds[t->failed] = result->job.options.seed;
    if (t->failed++ == 0) {
        t->worst_seed = result->job.options.seed;
        memcpy(t->why, result->why, sizeof(t->why));
        t->output = strdup(result->output);
    }
}

void tally_add(struct tally *t, const struct job_result *result)
{
    t->done++;
    t->seconds += result->seconds;
    for (size_t i = 0; i < result->samples_count; i++) {
        if (t->failed == 0 && (t->samples_count == 0 || result->samples[i] > t->largest)) {
            t->largest = result->samples[i];
            t->worst_seed = result->job.options.seed;
        }
        add_sample(t, result->samples[i]);
    }
    for (size_t i = 0; i < t->experiment->events_count; i++) {
        t->counts[i] += result->counts[i];
    }
    if (!result->has_held) {
        add_failure(t, result);
    }
}

static int compare(const void *a, const void *b)
{
    double x = *(const double *)a;
    double y = *(const double *)b;

    return (x > y) - (x < y);
}

void tally_sort(struct tally *t)
{
    if (t->samples_count > 0) {
        qsort(t->samples, t->samples_count, sizeof(t->samples[0]), compare);
    }
}

double tally_at(const struct tally *t, double share)
{
    size_t i = (size_t)(share * (double)t->samples_count);

    if (t->samples_count == 0) {
        return 0.0;
    }
    return t->samples[i < t->samples_count ? i : t->samples_count - 1];
}

static bool lacks_event(const struct tally *t)
{
    for (size_t i = 0; i < t->experiment->events_count; i++) {
        if (t->counts[i] == 0) {
            return t->done >= EXPERIMENT_THOROUGH_TRIALS;
        }
    }
    return false;
}

bool tally_has_held(const struct tally *t)
{
    bool is_bounded = t->row->bound > 0.0;
    bool has_samples = t->samples_count > 0;

    return t->failed == 0 && !lacks_event(t) &&
           (!is_bounded || (has_samples && tally_at(t, t->experiment->share) <= t->row->bound));
}

/* --- for people ------------------------------------------------------------ */

void tally_print_head(FILE *to)
{
    fprintf(to, "%-5s %-18s %5s %5s %-26s %6s %8s %8s %8s %8s %s\n", "", "", "nodes", "loss", "",
            "done", "p50", "p99", "max", "promise", "");
}

/* Empty without samples. */
static const char *cell(char text[static CELL_BYTES], bool is_known, const char *format,
        double value) __attribute__((format(printf, 3, 0)));

static const char *cell(
        char text[static CELL_BYTES], bool is_known, const char *format, double value)
{
    text[0] = '\0';
    if (is_known) {
        (void)snprintf(text, CELL_BYTES, format, value);
    }
    return text;
}

static void print_verdict(const struct tally *t, FILE *to)
{
    if (tally_has_held(t)) {
        fputs("held", to);
    } else if (t->failed > 0) {
        fprintf(to, "FAILED %zu of %zu", t->failed, t->done);
    } else {
        fputs("MISSED", to);
    }
}

static void print_last_lines(const char *text, FILE *to)
{
    const char *from = text + strlen(text);
    int lines = 0;

    while (from > text && lines <= OUTPUT_LINES) {
        from--;
        lines += *from == '\n' ? 1 : 0;
    }
    fprintf(to, "%s", lines > OUTPUT_LINES ? from + 1 : from);
}

static void print_command(const struct tally *t, uint64_t seed, FILE *to)
{
    fprintf(to, "      again: ./dev sim --scenario %s --row %zu --seed %" PRIu64 " --trace\n",
            t->experiment->name, t->row_number, seed);
}

static void print_again(const struct tally *t, FILE *to)
{
    if (t->failed > 0) {
        fprintf(to, "      seed %" PRIu64 ": %s\n", t->worst_seed, t->why);
        print_last_lines(t->output, to);
    } else if (t->worst_seed > 0) {
        print_command(t, t->worst_seed, to);
    }
    for (size_t i = 0; i < t->failed; i++) {
        print_command(t, t->failed_seeds[i], to);
    }
}

void tally_print(const struct tally *t, FILE *to)
{
    const struct experiment_row *row = t->row;
    bool has = t->samples_count > 0;
    char loss[CELL_BYTES];
    char p50[CELL_BYTES];
    char p99[CELL_BYTES];
    char max[CELL_BYTES];
    char bound[CELL_BYTES];

    fprintf(to, "%-5s %-18s %5zu %5s %-26s %6zu %8s %8s %8s %8s ", t->experiment->promise,
            t->experiment->name, row->nodes,
            cell(loss, row->loss > 0.0, "%.0f %%", 100.0 * row->loss),
            row->what != NULL ? row->what : "", t->done, cell(p50, has, "%.1f", tally_at(t, 0.5)),
            cell(p99, has, "%.1f", tally_at(t, 0.99)), cell(max, has, "%.1f", tally_at(t, 1.0)),
            cell(bound, row->bound > 0.0, "%.1f", row->bound));
    print_verdict(t, to);
    fputc('\n', to);
    for (size_t i = 0; t->done >= EXPERIMENT_THOROUGH_TRIALS && i < t->experiment->events_count;
            i++) {
        fprintf(to, "%12" PRIu64 " %s\n", t->counts[i], t->experiment->events[i]);
    }
    if (!tally_has_held(t)) {
        print_again(t, to);
    }
    (void)fflush(to);
}

/* --- for programs ------------------------------------------------------------ */

void tally_print_json(const struct tally *t, FILE *to)
{
    const struct experiment_row *row = t->row;

    fprintf(to,
            "{\"experiment\":\"%s\",\"promise\":\"%s\",\"unit\":\"%s\","
            "\"nodes\":%zu,\"loss\":%g,\"what\":\"%s\",\"ms\":%" PRIu64
            ",\"trials\":%zu,\"failed\":%zu,\"samples\":%zu,"
            "\"p50\":%g,\"p99\":%g,\"max\":%g,\"bound\":%g,\"seconds\":%.1f,"
            "\"held\":%s}\n",
            t->experiment->name, t->experiment->promise, t->experiment->unit, row->nodes, row->loss,
            row->what != NULL ? row->what : "", row->ms, t->done, t->failed, t->samples_count,
            tally_at(t, 0.5), tally_at(t, 0.99), tally_at(t, 1.0), row->bound, t->seconds,
            tally_has_held(t) ? "true" : "false");
}
