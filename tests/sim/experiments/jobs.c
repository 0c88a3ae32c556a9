#include "tests/sim/experiments/jobs.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    LINE_BYTES = JOB_TEXT_BYTES + 8,
};

struct job_slot {
    bool is_running;
    struct job job;
    pid_t pid;
    int report; /* read end of its pipe */
    FILE *output;
    char line[LINE_BYTES]; /* an incomplete line of the report */
    size_t line_size;
    bool is_done; /* the report is complete */
    bool has_failed;
    char why[JOB_TEXT_BYTES];
    char *printed;
    double samples[JOB_SAMPLES_MAX];
    size_t samples_count;
    uint64_t counts[EXPERIMENT_EVENTS_MAX];
    double work_s; /* processor time */
};

static double seconds(const struct timeval *t)
{
    return (double)t->tv_sec + (double)t->tv_usec / 1e6;
}

void jobs_init(struct jobs *j, size_t size)
{
    assert(size > 0 && size <= JOBS_MAX);
    *j = (struct jobs){.size = size, .slots = calloc(size, sizeof(*j->slots))};
    assert(j->slots != NULL);
}

static void end_slot(struct jobs *j, struct job_slot *s)
{
    (void)close(s->report);
    (void)fclose(s->output);
    s->is_running = false;
    j->running--;
}

void jobs_close(struct jobs *j)
{
    for (size_t i = 0; i < j->size; i++) {
        struct job_slot *s = &j->slots[i];

        if (s->is_running) {
            (void)kill(s->pid, SIGKILL);
            (void)waitpid(s->pid, NULL, 0);
            end_slot(j, s);
        }
        free(s->printed);
    }
    free(j->slots);
}

bool jobs_are_free(const struct jobs *j)
{
    return j->running < j->size;
}

static struct job_slot *free_slot(struct jobs *j)
{
    size_t i = 0;

    while (j->slots[i].is_running) {
        i++;
        assert(i < j->size);
    }
    return &j->slots[i];
}

/* In the child; does not return. */
static void run(const struct job *job, int report, FILE *output)
{
    FILE *to = fdopen(report, "w");

    if (to == NULL || dup2(fileno(output), STDOUT_FILENO) < 0 ||
            dup2(fileno(output), STDERR_FILENO) < 0) {
        _exit(EXIT_FAILURE);
    }
    trial_run(job->experiment, job->row, &job->options, to);
    (void)fclose(to);
    exit(EXIT_SUCCESS); /* runs the leak check of the sanitizer */
}

void jobs_start(struct jobs *j, const struct job *job)
{
    struct job_slot *s = free_slot(j);
    int ends[2];

    free(s->printed);
    *s = (struct job_slot){.is_running = true, .job = *job};
    s->output = tmpfile();
    if (s->output == NULL || pipe(ends) != 0) {
        perror("weft-sim: a trial cannot be started");
        exit(EXIT_FAILURE);
    }
    (void)fflush(NULL);
    s->pid = fork();
    if (s->pid == 0) {
        (void)close(ends[0]);
        run(job, ends[1], s->output);
    }
    if (s->pid < 0) {
        perror("weft-sim: a trial cannot be started");
        exit(EXIT_FAILURE);
    }
    (void)close(ends[1]);
    s->report = ends[0];
    j->running++;
}

static void fail(struct job_slot *s, const char *why)
{
    if (!s->has_failed) {
        (void)snprintf(s->why, sizeof(s->why), "%s", why);
    }
    s->has_failed = true;
}

static void take_count(struct job_slot *s)
{
    char *rest;
    size_t event = (size_t)strtoull(s->line + 1, &rest, 10);

    assert(event < EXPERIMENT_EVENTS_MAX);
    s->counts[event] += strtoull(rest, NULL, 10);
}

static void take_line(struct job_slot *s)
{
    s->line[s->line_size] = '\0';
    switch (s->line[0]) {
    case '=':
        if (s->samples_count < JOB_SAMPLES_MAX) {
            s->samples[s->samples_count++] = strtod(s->line + 1, NULL);
        }
        break;
    case '#':
        take_count(s);
        break;
    case '!':
        fail(s, s->line + 2);
        break;
    case '.':
        s->is_done = true;
        break;
    default:
        fail(s, "its report cannot be read");
    }
    s->line_size = 0;
}

static void take(struct job_slot *s, const char *bytes, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (bytes[i] == '\n') {
            take_line(s);
        } else if (s->line_size + 1 < sizeof(s->line)) {
            s->line[s->line_size++] = bytes[i];
        }
    }
}

static char *read_all(FILE *file)
{
    long size;
    char *text;

    (void)fseek(file, 0, SEEK_END);
    size = ftell(file);
    rewind(file);
    text = calloc(1, (size_t)(size > 0 ? size : 0) + 1);
    assert(text != NULL);
    if (size > 0 && fread(text, 1, (size_t)size, file) != (size_t)size) {
        text[0] = '\0';
    }
    return text;
}

static void finish(struct jobs *j, struct job_slot *s)
{
    int status = 0;
    struct rusage usage = {0};

    (void)wait4(s->pid, &status, 0, &usage);
    s->work_s = seconds(&usage.ru_utime) + seconds(&usage.ru_stime);
    if (WIFSIGNALED(status)) {
        fail(s, WTERMSIG(status) == SIGABRT ? "an invariant broke" : "it ended with a signal");
    } else if (!s->is_done || WEXITSTATUS(status) != 0) {
        fail(s, "it ended before its end");
    }
    if (s->has_failed || s->job.options.traces || s->job.options.until_ms > 0) {
        s->printed = read_all(s->output);
    }
    end_slot(j, s);
}

/* True: the job has ended. */
static bool hear(struct jobs *j, struct job_slot *s)
{
    char bytes[4096];
    ssize_t size = read(s->report, bytes, sizeof(bytes));

    if (size > 0) {
        take(s, bytes, (size_t)size);
        return false;
    }
    finish(j, s);
    return true;
}

static struct job_slot *wait_for_one(struct jobs *j)
{
    while (j->running > 0) {
        struct pollfd fds[JOBS_MAX];
        struct job_slot *of[JOBS_MAX];
        nfds_t count = 0;

        for (size_t i = 0; i < j->size; i++) {
            if (j->slots[i].is_running) {
                of[count] = &j->slots[i];
                fds[count++] = (struct pollfd){.fd = j->slots[i].report, .events = POLLIN};
            }
        }
        if (poll(fds, count, -1) < 0) {
            assert(errno == EINTR);
            return NULL;
        }
        for (nfds_t i = 0; i < count; i++) {
            if (fds[i].revents != 0 && hear(j, of[i])) {
                return of[i];
            }
        }
    }
    return NULL;
}

bool jobs_next(struct jobs *j, struct job_result *result)
{
    struct job_slot *s = wait_for_one(j);

    if (s == NULL) {
        return false;
    }
    *result = (struct job_result){.job = s->job,
            .has_held = !s->has_failed,
            .output = s->printed,
            .samples = s->samples,
            .samples_count = s->samples_count,
            .counts = s->counts,
            .seconds = s->work_s};
    memcpy(result->why, s->why, sizeof(result->why));
    return true;
}
