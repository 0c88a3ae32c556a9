#include "clients/python/native/peers/call_posix.h"

#include "api/client_posix.h"
#include "base/list.h"
#include "base/macros.h"

enum {
    /* A signal does not end a sleep if it arrives just before it, or in another thread. */
    POLL_SLICE_MS = 500,
    CONDITION_SLICE_MS = 50, /* No signal ends the wait for a condition variable. */
};

static const int64_t NS_PER_MS = 1000000;

static int64_t now_ns(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 * NS_PER_MS + now.tv_nsec;
}

bool native_parse_timeout(PyObject *seconds, int *timeout_ms)
{
    double ms = seconds == Py_None ? INT_MAX : 1000 * PyFloat_AsDouble(seconds);

    if (ms >= INT_MAX - 2) {
        *timeout_ms = -1;
    } else if (ms > 0) {
        *timeout_ms = (int)ms + (ms > (int)ms);
    } else {
        *timeout_ms = 0;
    }
    return PyErr_Occurred() == NULL;
}

struct native_call *native_call_new(enum peer_call_kind kind, size_t sends, int timeout_ms)
{
    struct native_call *c = malloc(sizeof(*c) + sends * (sizeof(*c->sends) + sizeof(struct error)));
    struct error *reasons;

    if (c == NULL) {
        (void)PyErr_NoMemory();
        return NULL;
    }
    c->visit_ms = 0;
    c->deadline_ns = timeout_ms > 0 ? now_ns() + timeout_ms * NS_PER_MS : 0;
    c->core = (struct peer_call){.kind = kind,
            .thread = native_thread(),
            .timeout_ms = timeout_ms,
            .sends = c->sends,
            .sends_count = sends,
            .message = &c->message};
    reasons = (struct error *)(c->sends + sends);
    for (size_t i = 0; i < sends; i++) {
        c->sends[i] = (struct peer_send){.reason = &reasons[i]};
        reasons[i].text[0] = '\0';
    }
    return c;
}

struct native_call *native_call_lock(
        struct native_handle *h, enum peer_call_kind kind, size_t sends, PyObject *seconds)
{
    struct native_call *c;
    int timeout_ms;

    if (!native_parse_timeout(seconds, &timeout_ms) || !native_lock_or_raise(h)) {
        return NULL;
    }
    c = native_call_new(kind, sends, timeout_ms);
    if (c == NULL) {
        native_unlock(h);
    }
    return c;
}

/* The registry in siblings.py decides which handles to serve, because only it knows about asyncio
 * handles and about threads that have ended. This function returns with the lock released, and
 * returns false if an exception is set. */
static bool visit_siblings(struct native_handle *h, struct native_call *c, uint64_t now_ms)
{
    static const char *const kind_names[] = {[PEER_CALL_LIST] = "list",
            [PEER_CALL_SEND] = "send",
            [PEER_CALL_FLUSH] = "flush",
            [PEER_CALL_RECEIVE] = "receive"};
    const struct peer_call *core = &c->core;
    double halfway_s = INFINITY;
    PyObject *delay;
    double delay_ms;

    if (core->timeout_ms >= 0) {
        halfway_s = ((double)core->deadline_ms - (double)now_ms - core->timeout_ms / 2.0) / 1000;
    }
    native_unlock(h);
    delay = PyObject_CallFunction(h->visit_during, "sd", kind_names[core->kind], halfway_s);
    if (delay == NULL) {
        return false;
    }
    delay_ms = 1000 * PyFloat_AsDouble(delay);
    Py_DECREF(delay);
    c->visit_ms = client_now_ms() + 1 + (uint64_t)MIN(MAX(delay_ms, 0), POLL_SLICE_MS);
    return PyErr_Occurred() == NULL;
}

/* Returns without the lock, and false if a signal handler has raised an exception. */
static bool sleep_once(struct native_handle *h, const struct native_call *c, uint64_t now_ms)
{
    struct handle *p = h->peers;
    bool polls = !c->core.is_queued && p->sharing.leader_events == 0;
    uint64_t until_ms = polls ? c->visit_ms : MIN(c->visit_ms, now_ms + CONDITION_SLICE_MS);
    PyThreadState *thread;

    if (h->was_collecting) {
        (void)PyGC_Enable();
    }
    h->sleepers++;
    thread = PyEval_SaveThread();
    handle_sleep(p, &c->core, until_ms);
    h->sleepers--;
    (void)pthread_cond_signal(&h->sleeper_left);
    (void)handle_unlock(p, WEFT_OK);
    PyEval_RestoreThread(thread);
    return PyErr_CheckSignals() == 0;
}

/* A receive takes its message only after the signal handlers have run, so that an exception from
 * one of them loses nothing. */
static int wait_and_retry(struct native_handle *h, struct native_call *c)
{
    uint64_t now_ms = client_now_ms();
    bool may_retry =
            now_ms >= c->visit_ms ? visit_siblings(h, c, now_ms) : sleep_once(h, c, now_ms);
    int rc = native_lock(h);

    if (rc != WEFT_OK) {
        return may_retry ? rc : NATIVE_RAISED;
    }
    if (may_retry) {
        return handle_retry(h->peers, &c->core);
    }
    peer_calls_cancel(&h->peers->core, &c->core);
    native_unlock(h);
    return NATIVE_RAISED;
}

int native_call_run(struct native_handle *h, struct native_call *c)
{
    int rc = handle_begin(h->peers, &c->core, &c->sleeper);

    c->next = h->calls;
    h->calls = c;
    while (rc == PEER_CALL_SLEEPS) {
        rc = wait_and_retry(h, c);
    }
    LIST_UNLINK(native_call, &h->calls, c, next);
    return rc;
}

/* The handle's clock is rounded down, so a call can end up to a millisecond early. Even without a
 * remainder, the GIL is released, or a thread that polls would starve the others. */
static void finish_timeout(const struct native_call *c)
{
    PyThreadState *thread = PyEval_SaveThread();
    int64_t rest_ns = c->deadline_ns - now_ns();

    if (rest_ns > 0 && rest_ns <= NS_PER_MS) {
        (void)nanosleep(&(struct timespec){.tv_nsec = rest_ns}, NULL);
    }
    PyEval_RestoreThread(thread);
}

PyObject *native_call_finish(
        struct native_handle *h, struct native_call *c, int rc, PyObject *value)
{
    if (native_has_lock(rc)) {
        native_unlock(h);
    }
    if (rc == WEFT_AGAIN) {
        finish_timeout(c);
    }
    if (rc != WEFT_OK) {
        (void)native_raise(h, rc, c->core.outcome.reason.text, value, c->core.advice);
        Py_CLEAR(value);
    }
    free(c);
    return value;
}

void native_calls_wake_all(struct native_handle *h)
{
    for (struct native_call *c = h->calls; c != NULL; c = c->next) {
        c->core.outcome.wake(&c->sleeper);
    }
    while (h->sleepers > 0) {
        (void)pthread_cond_wait(&h->sleeper_left, &h->peers->mutex);
    }
}
