#include "cli/common/stop_policy.h"

#include <assert.h>

/* The exit codes with which a shell reports that a signal has ended a program. */
enum {
    CODE_SIGNAL = 128,
    CODE_ABORTED = CODE_SIGNAL + 6,
    CODE_BROKEN_PIPE = CODE_SIGNAL + 13,
    CODE_SIGNAL_MAX = CODE_SIGNAL + 31,
};

static void enter(struct stop_policy *p, enum stop_state state, uint64_t escalate_ms)
{
    p->state = state;
    p->escalate_ms = escalate_ms;
}

static bool is_requested(const struct stop_policy *p)
{
    return p->is_final || p->requests.count > 0 || p->ignored.count > 0;
}

static void expire_ctrl_c(struct stop_policy *p, uint64_t now_ms)
{
    if (is_requested(p) && !p->is_final && p->running > 0 &&
            now_ms >= p->ctrl_c_ms + STOP_EXPIRY_MS) {
        p->requests.count = 0;
        p->ignored.count = 0;
        p->has_expired = true;
    }
}

/* Returns true if the signal is a new request to stop. */
static bool receive(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal)
{
    bool is_request = signal == STOP_INT || signal == STOP_TERM;
    bool is_ignored = signal == STOP_INT && p->ignores_interrupt;

    assert(signal < STOP_KILL);
    expire_ctrl_c(p, now_ms);
    if (is_request && !stop_requests_add(is_ignored ? &p->ignored : &p->requests, now_ms)) {
        return false;
    }
    if (is_request && p->requests.count > 1) {
        enter(p, STOP_KILLING, now_ms);
    } else if (!p->arrivals[signal].is_held) {
        p->arrivals[signal].is_held = true;
        p->arrivals[signal].received_ms = now_ms;
    }
    return is_request;
}

void stop_policy_receive(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal)
{
    if (receive(p, now_ms, signal)) {
        p->is_final = true;
    }
}

void stop_policy_ctrl_c(struct stop_policy *p, uint64_t now_ms)
{
    (void)receive(p, now_ms, STOP_INT);
    p->ctrl_c_ms = now_ms;
}

void stop_policy_witness(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal)
{
    assert(signal < STOP_KILL);
    p->arrivals[signal].witnessed_until_ms = now_ms + STOP_WITNESS_MS;
}

void stop_policy_start(struct stop_policy *p)
{
    p->started++;
    p->running++;
}

/* A dying program closes its sockets before its exit is reported, so the programs that fail in
 * consequence can be reported first. Among failures that happen together, the one with the highest
 * rank is the likeliest cause. A program that aborts may itself be reacting to an error. */
static int rank_as_cause(int code)
{
    if (code <= CODE_SIGNAL || code > CODE_SIGNAL_MAX || code == CODE_BROKEN_PIPE) {
        return 0;
    }
    return code == CODE_ABORTED ? 1 : 2;
}

void stop_policy_exit(struct stop_policy *p, uint64_t now_ms, int code, bool died_of_interrupt)
{
    assert(p->running > 0);
    expire_ctrl_c(p, now_ms);
    /* A program may also clean up for a long time before it dies of a Ctrl-C. */
    p->is_final = is_requested(p) || (p->has_expired && died_of_interrupt);
    p->running--;
    if (died_of_interrupt) {
        p->has_died_of_interrupt = true;
    }
    if (p->exit_code == 0 ||
            (!stop_policy_expects_deaths(p) && rank_as_cause(code) > rank_as_cause(p->exit_code))) {
        p->exit_code = code;
    }
    if (code != 0 && !is_requested(p)) {
        stop_policy_fail(p, now_ms);
    }
}

void stop_policy_fail(struct stop_policy *p, uint64_t now_ms)
{
    if (p->state < STOP_FAILING) {
        enter(p, STOP_FAILING, now_ms + STOP_TERMINATE_MS);
    }
}

static bool has_reached_group(const struct stop_policy *p, enum stop_signal signal)
{
    return p->arrivals[signal].received_ms < p->arrivals[signal].witnessed_until_ms;
}

/* Returns STOP_KILL if no signal is held. */
static enum stop_signal oldest_held(const struct stop_policy *p)
{
    enum stop_signal oldest = STOP_KILL;
    uint64_t oldest_ms = UINT64_MAX;

    for (enum stop_signal signal = STOP_HUP; signal < STOP_KILL; signal++) {
        if (p->arrivals[signal].is_held && p->arrivals[signal].received_ms < oldest_ms) {
            oldest = signal;
            oldest_ms = p->arrivals[signal].received_ms;
        }
    }
    return oldest;
}

bool stop_policy_next(struct stop_policy *p, uint64_t now_ms, struct stop_action *action)
{
    enum stop_signal held = oldest_held(p);

    if (held != STOP_KILL && now_ms >= p->arrivals[held].received_ms + STOP_WITNESS_MS) {
        p->arrivals[held].is_held = false;
        *action = (struct stop_action){.signal = held, .skips_group = has_reached_group(p, held)};
        return true;
    }
    *action = (struct stop_action){.signal = STOP_TERM, .includes_descendants = true};
    if (p->state == STOP_RUNNING && is_requested(p) && p->running == 0 && held == STOP_KILL) {
        /* SIGINT to the group is not enough, because a shell's background jobs ignore it. */
        action->skips_group = has_reached_group(p, STOP_TERM);
        p->state = STOP_SWEEPING;
        return true;
    }
    if (p->state < STOP_FAILING || now_ms < p->escalate_ms) {
        return false;
    }
    if (p->state == STOP_FAILING) {
        enter(p, STOP_TERMINATING, now_ms + STOP_KILL_MS);
    } else {
        action->signal = STOP_KILL;
        enter(p, STOP_KILLING, now_ms + STOP_KILL_AGAIN_MS);
    }
    return true;
}

bool stop_policy_is_over(const struct stop_policy *p, bool has_descendants)
{
    /* How the command ends depends on whether a SIGINT went to the whole group. */
    if (p->running > 0 || p->arrivals[STOP_INT].is_held) {
        return false;
    }
    return !has_descendants || (p->state == STOP_RUNNING && !is_requested(p));
}

bool stop_policy_expects_deaths(const struct stop_policy *p)
{
    return is_requested(p) || p->state >= STOP_TERMINATING;
}

bool stop_policy_dies_of_interrupt(const struct stop_policy *p)
{
    return has_reached_group(p, STOP_INT) && (p->has_died_of_interrupt || p->started == 0);
}
