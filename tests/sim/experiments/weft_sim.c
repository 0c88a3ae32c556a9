/* weft-sim: measures Weft's guarantees in simulated clusters. `./dev sim` builds and
 * runs it; `weft-sim --help` lists the options. */
#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "base/macros.h"
#include "tests/sim/experiments/tally.h"

enum {
    TALLIES_MAX = 512,
    MINUTE_S = 60,
    SMALL_NODES = 10,
    SMALL_MS = 30000,
    QUICK_SEEDS = 30,
    QUICK_NODES = 4, /* clusters of up to this size have QUICK_SEEDS */
    SEED_MAX = 1000000, /* of random seeds: short enough to type */
};

static const struct experiment *const groups[] = {
        key_experiments,
        failure_experiments,
        partition_experiments,
        churn_experiments,
        record_experiments,
        checkpoint_experiments,
        commit_experiments,
        group_experiments,
        peer_experiments,
        full_stage_experiments,
        full_mesh_experiments,
        packet_experiments,
        traffic_experiments,
};

struct settings {
    const char *scenario; /* NULL: all */
    size_t row; /* 0: all */
    size_t nodes; /* 0: as the rows say */
    size_t nodes_max; /* 0: no limit */
    uint64_t seed; /* the first */
    unsigned seeds; /* 0: as the rows say */
    size_t jobs;
    const char *json;
    struct trial_options trial;
    bool is_forever;
    bool is_quick; /* without slow rows */
    bool is_small; /* the first small row of each experiment */
};

struct run {
    struct settings settings;
    /* for --nodes with a size that has no row */
    struct experiment_row rows[TALLIES_MAX];
    struct tally tallies[TALLIES_MAX];
    size_t tallies_count;
    struct jobs jobs;
    size_t turn; /* the tally of the next trial */
    size_t printed; /* tallies */
};

static volatile sig_atomic_t is_stop_requested;

static void on_signal(int number)
{
    (void)number;
    is_stop_requested = 1;
}

/* --- the command line ------------------------------------------------------ */

static void print_help(void)
{
    puts("usage: weft-sim [--scenario NAME] [--nodes N] [--seed S] "
         "[--seeds K]\n"
         "\n"
         "Measures Weft's guarantees in simulated clusters.\n"
         "\n"
         "  --list           prints the scenarios and their claims\n"
         "  --scenario NAME  runs this scenario only\n"
         "  --row N          runs this row of each scenario only\n"
         "  --nodes N        runs rows with N nodes only; with --scenario "
         "also\n"
         "                   without such a row, on the terms of the first\n"
         "  --nodes-max N    skips rows with more than N nodes\n"
         "  --seed S         the first seed (a random one), or the only one\n"
         "  --seeds K        seeds for each row\n"
         "  --quick          skips rows that take minutes, and runs the first\n"
         "                   row of each scenario with more seeds\n"
         "  --small          runs one row of each scenario: the first with at\n"
         "                   most 10 nodes and 30 s\n"
         "  --forever        runs new seeds until it is stopped\n"
         "  --jobs N         processes at a time; default: the processors\n"
         "  --json FILE      writes the results too, one object per row\n"
         "\n"
         "To inspect a failure:\n"
         "\n"
         "  --trace          prints all events\n"
         "  --until MS       ends there, and prints the state of each node\n"
         "  --only N,M       restricts faults and the trace to these nodes");
}

static void list(void)
{
    for (size_t i = 0; i < COUNT_OF(groups); i++) {
        for (const struct experiment *s = groups[i]; s->name != NULL; s++) {
            printf("%-5s %-18s %s\n", s->promise, s->name, s->claim);
        }
    }
}

static uint64_t number(const char *option, const char *text, uint64_t most)
{
    char *end;
    unsigned long long value;

    errno = 0;
    value = strtoull(text, &end, 10);
    if (errno != 0 || end == text || *end != '\0' || text[0] == '-' || value == 0 || value > most) {
        fprintf(stderr, "weft-sim: --%s is \"%s\", and must be between 1 and %" PRIu64 "\n", option,
                text, most);
        exit(2);
    }
    return value;
}

static void parse(struct settings *s, int argc, char **argv)
{
    static const struct option options[] = {
            {"scenario", required_argument, NULL, 's'},
            {"row", required_argument, NULL, 'r'},
            {"nodes", required_argument, NULL, 'n'},
            {"nodes-max", required_argument, NULL, 'N'},
            {"seed", required_argument, NULL, 'S'},
            {"seeds", required_argument, NULL, 'k'},
            {"jobs", required_argument, NULL, 'j'},
            {"json", required_argument, NULL, 'o'},
            {"until", required_argument, NULL, 'u'},
            {"only", required_argument, NULL, 'y'},
            {"trace", no_argument, NULL, 't'},
            {"quick", no_argument, NULL, 'q'},
            {"small", no_argument, NULL, 'm'},
            {"forever", no_argument, NULL, 'f'},
            {"list", no_argument, NULL, 'l'},
            {"help", no_argument, NULL, 'h'},
            {NULL, 0, NULL, 0},
    };
    bool has_seed = false;
    int option;
    int place = 0;

    while ((option = getopt_long(argc, argv, "h", options, &place)) != -1) {
        const char *name = options[place].name;

        switch (option) {
        case 's':
            s->scenario = optarg;
            break;
        case 'r':
            s->row = (size_t)number(name, optarg, TALLIES_MAX);
            break;
        case 'n':
            s->nodes = (size_t)number(name, optarg, WORLD_NODES_MAX);
            break;
        case 'N':
            s->nodes_max = (size_t)number(name, optarg, WORLD_NODES_MAX);
            break;
        case 'S':
            s->seed = number(name, optarg, UINT64_MAX);
            has_seed = true;
            break;
        case 'k':
            s->seeds = (unsigned)number(name, optarg, 1000000);
            break;
        case 'j':
            s->jobs = (size_t)number(name, optarg, JOBS_MAX);
            break;
        case 'o':
            s->json = optarg;
            break;
        case 'u':
            s->trial.until_ms = number(name, optarg, UINT64_MAX);
            break;
        case 'y':
            s->trial.only = optarg;
            break;
        case 't':
            s->trial.traces = true;
            break;
        case 'f':
            s->is_forever = true;
            break;
        case 'q':
            s->is_quick = true;
            break;
        case 'm':
            s->is_quick = true;
            s->is_small = true;
            break;
        case 'l':
            list();
            exit(0);
        case 'h':
            print_help();
            exit(0);
        default:
            exit(2); /* getopt has printed the reason */
        }
    }
    if (optind < argc) {
        fprintf(stderr, "weft-sim: there is no argument \"%s\"; see --help\n", argv[optind]);
        exit(2);
    }
    if (has_seed && s->seeds == 0 && !s->is_forever) {
        s->seeds = 1;
    }
}

/* --- what is done ------------------------------------------------------------ */

static void add(struct run *r, const struct experiment *experiment,
        const struct experiment_row *row, size_t row_number)
{
    if (r->tallies_count == TALLIES_MAX) {
        fprintf(stderr, "weft-sim: more than %d rows\n", TALLIES_MAX);
        exit(1);
    }
    r->tallies[r->tallies_count++] =
            (struct tally){.experiment = experiment, .row = row, .row_number = row_number};
}

/* A size without a row gets the conditions of the first row. */
static void add_other_size(struct run *r, const struct experiment *experiment)
{
    struct experiment_row *row = &r->rows[r->tallies_count];

    *row = experiment->rows[0];
    row->nodes = r->settings.nodes;
    add(r, experiment, row, 1);
}

static bool is_wanted(const struct settings *s, const struct experiment_row *row)
{
    if (s->nodes != 0 && s->nodes != row->nodes) {
        return false;
    }
    if (s->nodes_max != 0 && row->nodes > s->nodes_max) {
        return false;
    }
    if (s->is_small && (row->nodes > SMALL_NODES || row->ms > SMALL_MS)) {
        return false;
    }
    return !(s->is_quick && row->is_slow);
}

static void add_experiment(struct run *r, const struct experiment *experiment)
{
    const struct settings *s = &r->settings;
    size_t before = r->tallies_count;

    for (size_t i = 0; i < experiment->rows_count; i++) {
        const struct experiment_row *row = &experiment->rows[i];

        if ((s->row == 0 || s->row == i + 1) && is_wanted(s, row)) {
            add(r, experiment, row, i + 1);
            if (s->is_small) {
                return;
            }
        }
    }
    if (s->scenario != NULL && s->nodes > 0 && r->tallies_count == before) {
        add_other_size(r, experiment);
    }
}

static void add_experiments(struct run *r)
{
    const char *name = r->settings.scenario;

    for (size_t i = 0; i < COUNT_OF(groups); i++) {
        for (const struct experiment *s = groups[i]; s->name != NULL; s++) {
            if (name == NULL || strcmp(name, s->name) == 0) {
                add_experiment(r, s);
            }
        }
    }
    if (r->tallies_count == 0) {
        fprintf(stderr, "weft-sim: nothing of that name and size; --list shows "
                        "the scenarios\n");
        exit(2);
    }
}

/* The first row of a scenario is its smallest cluster. With QUICK_SEEDS of it, a fault
 * that shows in a tenth of all seeds is missed in one case of 25. */
static size_t wanted(const struct run *r, const struct tally *t)
{
    const struct settings *s = &r->settings;

    if (s->is_forever) {
        return SIZE_MAX;
    }
    if (s->seeds > 0) {
        return s->seeds;
    }
    return s->is_quick && !s->is_small && t->row_number == 1 && t->row->nodes <= QUICK_NODES &&
                           t->row->trials > 2
                   ? QUICK_SEEDS
                   : t->row->trials;
}

/* In the order of the rows; with --forever, one seed of each in turn. */
static struct tally *next_tally(struct run *r)
{
    if (is_stop_requested) {
        return NULL;
    }
    if (r->settings.is_forever) {
        return &r->tallies[r->turn++ % r->tallies_count];
    }
    while (r->turn < r->tallies_count &&
            r->tallies[r->turn].started == wanted(r, &r->tallies[r->turn])) {
        r->turn++;
    }
    return r->turn < r->tallies_count ? &r->tallies[r->turn] : NULL;
}

static void start_some(struct run *r)
{
    struct tally *t;

    while (jobs_are_free(&r->jobs) && (t = next_tally(r)) != NULL) {
        struct job job = {.experiment = t->experiment, .row = t->row, .options = r->settings.trial};

        job.options.seed = r->settings.seed + t->started++;
        jobs_start(&r->jobs, &job);
    }
}

static struct tally *tally_of(struct run *r, const struct job_result *result)
{
    size_t i = 0;

    while (r->tallies[i].row != result->job.row ||
            r->tallies[i].experiment != result->job.experiment) {
        i++;
    }
    return &r->tallies[i];
}

/* --- what is printed ----------------------------------------------------------- */

static void print_seen(const struct run *r, const struct job_result *result)
{
    if (result->output != NULL && result->has_held) {
        fputs(result->output, stdout);
    } else if (!result->has_held && r->settings.is_forever) {
        printf("%s, seed %" PRIu64 ": %s\n%s", result->job.experiment->name,
                result->job.options.seed, result->why, result->output);
    } else if (!result->has_held && r->settings.trial.traces) {
        fputs(result->output, stdout);
    }
    (void)fflush(stdout);
}

/* Prints completed rows in order; at the end all rows with results. */
static void print_rows(struct run *r, bool is_end)
{
    while (r->printed < r->tallies_count) {
        struct tally *t = &r->tallies[r->printed];

        if (!is_end && t->done < wanted(r, t)) {
            return;
        }
        tally_sort(t);
        if (t->done > 0) {
            tally_print(t, stdout);
        }
        r->printed++;
    }
}

static void print_progress(const struct run *r)
{
    size_t done = 0;
    size_t failed = 0;
    double seconds = 0;

    for (size_t i = 0; i < r->tallies_count; i++) {
        done += r->tallies[i].done;
        failed += r->tallies[i].failed;
        seconds += r->tallies[i].seconds;
    }
    printf("%zu trials in %.1f minutes of work, %zu failed\n", done, seconds / MINUTE_S, failed);
    (void)fflush(stdout);
}

static void write_json(const struct run *r)
{
    FILE *to = r->settings.json == NULL ? NULL : fopen(r->settings.json, "w");

    if (r->settings.json == NULL) {
        return;
    }
    for (size_t i = 0; to != NULL && i < r->tallies_count; i++) {
        if (r->tallies[i].done > 0) {
            tally_print_json(&r->tallies[i], to);
        }
    }
    if (to == NULL || fclose(to) != 0) {
        fprintf(stderr, "weft-sim: %s cannot be written: %s\n", r->settings.json, strerror(errno));
        exit(1);
    }
}

static bool has_held(const struct run *r)
{
    for (size_t i = 0; i < r->tallies_count; i++) {
        if (r->tallies[i].done > 0 && !tally_has_held(&r->tallies[i])) {
            return false;
        }
    }
    return true;
}

/* --- the run ------------------------------------------------------------------- */

static void run_all(struct run *r)
{
    time_t next_s = time(NULL) + MINUTE_S;
    struct job_result result;

    for (;;) {
        start_some(r);
        if (!jobs_next(&r->jobs, &result)) {
            return; /* no trial is left, or a signal arrived */
        }
        tally_add(tally_of(r, &result), &result);
        print_seen(r, &result);
        print_rows(r, false);
        if (r->settings.is_forever && time(NULL) >= next_s) {
            print_progress(r);
            next_s = time(NULL) + MINUTE_S;
        }
    }
}

static size_t processors(void)
{
    long count = sysconf(_SC_NPROCESSORS_ONLN);

    return count < 1 ? 1 : count > JOBS_MAX ? JOBS_MAX : (size_t)count;
}

/* Each run tries other seeds. */
static uint64_t random_seed(void)
{
    uint32_t number;

    if (getrandom(&number, sizeof(number), 0) != sizeof(number)) {
        fputs("weft-sim: the system has no random numbers: give --seed\n", stderr);
        exit(1);
    }
    return 1 + number % SEED_MAX;
}

int main(int argc, char **argv)
{
    static struct run r;
    struct sigaction stop = {.sa_handler = on_signal};
    bool all_held;

    r.settings = (struct settings){.seed = random_seed(), .jobs = processors()};
    parse(&r.settings, argc, argv);
    add_experiments(&r);
    (void)sigaction(SIGINT, &stop, NULL);
    (void)sigaction(SIGTERM, &stop, NULL);
    printf("seeds from %" PRIu64 "\n", r.settings.seed);
    tally_print_head(stdout);
    jobs_init(&r.jobs, r.settings.jobs);
    run_all(&r);
    jobs_close(&r.jobs);
    print_rows(&r, true);
    print_progress(&r);
    write_json(&r);
    all_held = has_held(&r);
    for (size_t i = 0; i < r.tallies_count; i++) {
        tally_close(&r.tallies[i]);
    }
    return all_held ? 0 : 1;
}
