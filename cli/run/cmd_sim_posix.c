/* weft sim: runs a scenario with several seeds, in one child process per processor. */
#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/keyring.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "cli/run/run.h"
#include "connectors/common/progress_posix.h"
#include "node/core/node_options.h"
#include "sim/scenario/run.h"

enum {
    COMMAND_BYTES = 16 * 1024,
    SEED_MAX = 1000000, /* The limit for random seeds, which keeps them easy to type. */
    WORKERS_MAX = 64,
};

/* A child process. */
struct worker {
    pid_t pid;
    FILE *results;
};

struct sim {
    const struct cli *cli;
    struct scenario scenario; /* Command-line flags override its values. */
    struct conf conf;
    struct node_options like;
    struct scenario_nodes only;
    struct worker workers[WORKERS_MAX];
    size_t workers_count;
    struct scenario_result all;
};

/* --- options ------------------------------------------------------------------------- */

static void load(struct sim *sim, struct conf_report *report)
{
    const struct cli *cli = sim->cli;

    conf_init(&sim->conf);
    if (cli->flag[CLI_CONFIG].given) {
        conf_read_file(&sim->conf, cli->flag[CLI_CONFIG].text, report);
    }
    scenario_read(&sim->scenario, &sim->conf, cli->arguments[0], NULL, report);
    scenario_apply_flags(&sim->scenario, cli->sets, cli->sets_count);
    sim->like = node_options_of(&sim->conf);
}

static int choose_seed(struct sim *sim)
{
    const struct cli_value *flag = &sim->cli->flag[CLI_SEED];
    struct scenario *s = &sim->scenario;

    if (flag->given) {
        s->seed = flag->number;
    } else if (s->lines[SCENARIO_SEED] == 0) {
        keyring_random(&s->seed, sizeof(s->seed));
        s->seed %= SEED_MAX;
    }
    if (s->seed > UINT64_MAX - s->runs) {
        return cmd_fail(CMD_EXIT_USAGE,
                "the seeds of %" PRIu64 " runs from %" PRIu64
                " onwards would exceed 64 bits; use a smaller --seed",
                s->runs, s->seed);
    }
    return CMD_EXIT_DONE;
}

static int apply_flags(struct sim *sim)
{
    const struct cli_value *flag = sim->cli->flag;
    struct scenario *s = &sim->scenario;
    struct error err;

    if (flag[CLI_ONLY].given &&
            scenario_parse_nodes(s, flag[CLI_ONLY].text, &sim->only, &err) != 0) {
        return cmd_fail(CMD_EXIT_USAGE, "--only: %s", err.text);
    }
    if (flag[CLI_RUNS].given) {
        s->runs = flag[CLI_RUNS].number;
    }
    if (flag[CLI_TRACE].given || flag[CLI_UNTIL].given) {
        s->runs = 1;
    }
    if (flag[CLI_UNTIL].given) {
        s->shows_nodes = true;
        s->duration_ms = MIN(s->duration_ms, flag[CLI_UNTIL].number);
    }
    return choose_seed(sim);
}

/* --- runs ---------------------------------------------------------------------------- */

/* Runs this worker's share of the seeds, which are assigned round-robin. */
static void run_worker(const struct sim *sim, size_t number, FILE *out)
{
    const struct cli_value *flag = sim->cli->flag;
    bool has_trace = flag[CLI_TRACE].given || flag[CLI_UNTIL].given;
    struct world_options options = {.node_template = &sim->like,
            .only = flag[CLI_ONLY].given ? sim->only.has : NULL,
            .traces = flag[CLI_TRACE].given,
            .out = has_trace && !cli_is_json(sim->cli) ? stdout : stderr};

    for (; number < sim->scenario.runs; number += sim->workers_count) {
        options.seed = sim->scenario.seed + number;
        scenario_run(&sim->scenario, &options, out);
    }
}

/* Forks a worker. The kernel kills the worker when this process exits. The worker checks its
 * parent afterwards, in case this process exited before that was requested. */
static int start_worker(struct sim *sim, size_t number)
{
    struct worker *worker = &sim->workers[number];
    pid_t parent = getpid();
    int ends[2];

    if (pipe(ends) != 0 || (worker->results = fdopen(ends[0], "rb")) == NULL ||
            (worker->pid = fork()) < 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "cannot start a simulation run: %s", strerror(errno));
    }
    if (worker->pid == 0) {
        FILE *out = fdopen(ends[1], "wb");

        if (out != NULL && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent) {
            run_worker(sim, number, out);
        }
        exit(EXIT_SUCCESS);
    }
    (void)close(ends[1]);
    return CMD_EXIT_DONE;
}

static int start_workers(struct sim *sim)
{
    long processors = sysconf(_SC_NPROCESSORS_ONLN);
    int code = CMD_EXIT_DONE;

    sim->workers_count = (size_t)MIN((uint64_t)MIN(processors, WORKERS_MAX), sim->scenario.runs);
    for (size_t i = 0; code == CMD_EXIT_DONE && i < sim->workers_count; i++) {
        code = start_worker(sim, i);
    }
    return code;
}

/* Writes the command line that reproduces the run with this seed. */
static void write_replay(const struct sim *sim, uint64_t seed, char text[COMMAND_BYTES])
{
    static const enum cli_flag_id flags[] = {CLI_CONFIG, CLI_ONLY, CLI_UNTIL};
    const struct cli *cli = sim->cli;
    char word[COMMAND_BYTES];

    (void)snprintf(text, COMMAND_BYTES, "weft sim %s --seed %" PRIu64 " --runs 1",
            format_shell_word(cli->arguments[0], word, sizeof(word)), seed);
    for (size_t i = 0; i < cli->sets_count; i++) {
        format_append(text, COMMAND_BYTES, " --set %s",
                format_shell_word(cli->sets[i], word, sizeof(word)));
    }
    for (size_t i = 0; i < COUNT_OF(flags); i++) {
        if (cli->flag[flags[i]].given) {
            format_append(text, COMMAND_BYTES, " --%s %s", cli_flags[flags[i]].name,
                    format_shell_word(cli->flag[flags[i]].text, word, sizeof(word)));
        }
    }
}

/* Reports a worker that died. If it violated an invariant, it has already printed which one. */
static int report_failure(const struct sim *sim, const struct worker *worker)
{
    size_t number = sim->all.runs;
    char replay[COMMAND_BYTES];
    int status = 0;

    (void)waitpid(worker->pid, &status, 0);
    write_replay(sim, sim->scenario.seed + number, replay);
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "run %zu violated an invariant, which is a bug in Weft and not in the scenario; to "
                "reproduce it: %s",
                number + 1, replay);
    }
    return cmd_fail(CMD_EXIT_FAILURE, "run %zu was terminated by signal %d; to reproduce it: %s",
            number + 1, WIFSIGNALED(status) ? WTERMSIG(status) : 0, replay);
}

static int read_results(struct sim *sim)
{
    struct scenario_result *all = &sim->all;
    struct progress progress;
    char text[64];

    progress_init(&progress, !sim->cli->flag[CLI_QUIET].given, false, NULL);
    while (all->runs < sim->scenario.runs) {
        const struct worker *worker = &sim->workers[all->runs % sim->workers_count];

        (void)snprintf(
                text, sizeof(text), "%zu of %" PRIu64 " runs", all->runs, sim->scenario.runs);
        progress_show(&progress, bytes_text(text));
        if (!scenario_result_read(all, worker->results)) {
            progress_clear(&progress);
            return report_failure(sim, worker);
        }
    }
    progress_clear(&progress);
    return CMD_EXIT_DONE;
}

static int print(struct sim *sim)
{
    struct columns_style style = cmd_style(stdout);

    if (cli_is_json(sim->cli)) {
        scenario_result_print_json(&sim->all, &sim->scenario, stdout);
    } else {
        scenario_result_print(&sim->all, &sim->scenario, &style, stdout);
    }
    return cmd_finish(CMD_EXIT_DONE);
}

int cmd_sim(const struct cli *cli)
{
    static int (*const steps[])(struct sim *) = {apply_flags, start_workers, read_results, print};
    struct sim *sim = xcalloc(1, sizeof(*sim));
    struct conf_report report = {0};
    int code = CMD_EXIT_DONE;

    sim->cli = cli;
    load(sim, &report);
    if (report.mistakes > 0) {
        (void)fputs(conf_report_text(&report), stderr);
        code = CMD_EXIT_CONFIG;
    }
    for (size_t i = 0; code == CMD_EXIT_DONE && i < COUNT_OF(steps); i++) {
        code = steps[i](sim);
    }
    scenario_result_close(&sim->all);
    conf_report_close(&report);
    free(sim);
    return code;
}
