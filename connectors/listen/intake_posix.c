#include "connectors/listen/intake_posix.h"

#include "base/list.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "shuffle/wire/separators.h"
#include "connectors/common/cmd.h"

enum {
    REOPEN_MS = 100,
    /* Each attempt disturbs the at-most-once sinks with a source that fails. */
    REFUSING_MS = 2000,
    FINISH_MS = 5000,
};

/* Enters a state, and logs the obstacle if that has changed. */
static void enter(struct intake *in, enum intake_state state, const char *obstacle)
{
    if (in->options->shows_progress && strcmp(in->obstacle.text, obstacle) != 0) {
        cmd_notice("%s%s", obstacle[0] == '\0' ? "ready for requests" : "not ready: ", obstacle);
    }
    in->state = state;
    (void)error_set(&in->obstacle, 0, "%s", obstacle);
}

/* --- outcomes --- */

static void stop_reading(struct intake *in)
{
    body_reader_close(&in->reader);
    in->reader = (struct body_reader){.body = NULL};
}

static void settle(struct intake *in, struct intake_request *r, enum intake_outcome outcome,
        const char *reason)
{
    if (in->reader.body == &r->body) {
        stop_reading(in);
    }
    LIST_UNLINK(intake_request, &in->requests, r, next);
    in->on_outcome(r, outcome, reason);
}

void intake_cancel(struct intake *in, struct intake_request *request, const char *reason)
{
    settle(in, request, request->records == 0 ? INTAKE_NOT_SENT : INTAKE_UNKNOWN, reason);
}

static void time_out(struct intake *in, struct intake_request *r)
{
    const char *reason = in->obstacle.text;
    struct error sentence;

    if (reason[0] == '\0') {
        reason = "the stage has not committed in time; a sink may be slow, paused or missing";
    }
    (void)error_set(&sentence, 0, "timed out: %s", reason);
    intake_cancel(in, r, sentence.text);
}

/* Settles every request whose outcome is known. Returns the earliest deadline of the others. */
static uint64_t settle_requests(struct intake *in, uint64_t now_ms)
{
    uint64_t committed = weft_source_acknowledged(in->source);
    uint64_t deadline_ms = UINT64_MAX;
    struct intake_request *next;

    for (struct intake_request *r = in->requests; r != NULL; r = next) {
        next = r->next;
        if (r->end != 0 && r->end <= committed) {
            settle(in, r, INTAKE_COMMITTED, "");
        } else if (r->records > 0 && in->state == INTAKE_CLOSED) {
            settle(in, r, INTAKE_UNKNOWN, in->obstacle.text);
        } else if (in->state == INTAKE_REFUSING) {
            settle(in, r, INTAKE_NOT_SENT, in->obstacle.text);
        } else if (now_ms >= r->deadline_ms) {
            time_out(in, r);
        } else if (r->deadline_ms < deadline_ms) {
            deadline_ms = r->deadline_ms;
        }
    }
    return deadline_ms;
}

/* --- the source --- */

static int on_event(void *context, const struct weft_event *event)
{
    struct intake *in = context;

    if (event->type != WEFT_WAITING) {
        return 0;
    }
    if (in->state == INTAKE_ATTACHING) {
        enter(in, INTAKE_ATTACHING, event->text);
    } else {
        enter(in, event->text[0] == '\0' ? INTAKE_RUNNING : INTAKE_STALLED, event->text);
    }
    return 0;
}

static void open_source(struct intake *in)
{
    const struct send_options *options = in->options;

    in->source =
            weft_source_open_hashed(options->socket, options->files.stage, options->sinks, NULL);
    weft_source_set_timeout(in->source, 0);
    weft_source_on_event(in->source, on_event, in);
    weft_source_omit_empty_commits(in->source);
    weft_source_trust_separator(in->source, send_input_separator(&options->files));
    in->records = 0;
    in->is_hurried = false;
    in->state = INTAKE_ATTACHING;
    if (in->obstacle.text[0] == '\0') {
        (void)error_set(&in->obstacle, 0, "the node has not answered yet");
    }
}

/* Begins to use a source that has started. Before the first record, weft_source_wait_for_commit
 * succeeds at once if the stage is exactly-once. For any other stage, this function fails the
 * source, so that the sinks do not mistake it for a complete input. */
static void start(struct intake *in, uint64_t now_ms)
{
    if (weft_source_wait_for_commit(in->source) == WEFT_OK) {
        enter(in, INTAKE_RUNNING, "");
        return;
    }
    enter(in, INTAKE_REFUSING, weft_source_error(in->source));
    weft_source_fail(in->source, "weft send --listen needs exactly-once sinks");
    (void)weft_source_advance(in->source);
    in->reopen_ms = now_ms + REFUSING_MS;
}

static void exchange(struct intake *in, uint64_t now_ms)
{
    if (in->state == INTAKE_CLOSED || in->state == INTAKE_REFUSING) {
        return;
    }
    if (weft_source_advance(in->source) != WEFT_OK) {
        enter(in, INTAKE_CLOSED, weft_source_error(in->source));
        in->reopen_ms = now_ms + REOPEN_MS;
    } else if (in->state == INTAKE_ATTACHING && weft_source_is_ready(in->source)) {
        start(in, now_ms);
    }
}

/* --- sending --- */

static bool can_send(const struct intake *in)
{
    return in->state == INTAKE_RUNNING && weft_source_is_ready(in->source);
}

/* Passes records of the request to the source for as long as it is ready. */
static void send_request(struct intake *in, struct intake_request *r)
{
    struct body_record record;

    if (in->reader.body == NULL) {
        body_reader_init(&in->reader, &in->options->files.rows, &r->body);
    }
    assert(in->reader.body == &r->body);
    while (can_send(in)) {
        int rc = body_next(&in->reader, &record, NULL);

        assert(rc >= 0);
        if (rc == 0) {
            r->end = in->records;
            stop_reading(in);
            return;
        }
        /* A source that is ready rejects a valid record only by failing, which `exchange` notices. */
        if (weft_source_send_with_key(in->source, record.data.data, record.data.size,
                    record.key.data, record.key.size) != WEFT_OK) {
            return;
        }
        r->records++;
        in->records++;
    }
}

/* Passes the queued requests to the source, in order. Returns true if some records are left. */
static bool send_requests(struct intake *in)
{
    size_t max_bytes = weft_source_record_max(in->source);
    char count[FORMAT_TEXT_BYTES];
    struct intake_request *next;
    struct error err;

    for (struct intake_request *r = in->requests; r != NULL; r = next) {
        uint32_t splitting = r->body.splitting & weft_source_separators(in->source);

        next = r->next;
        if (splitting != 0 && r->end == 0) {
            settle(in, r, r->records == 0 ? INTAKE_SPLIT : INTAKE_UNKNOWN,
                    separators_explain(splitting));
            continue;
        }
        if (r->body.longest_bytes > max_bytes) {
            (void)error_set(&err, 0, "a record is longer than the %s bytes that the sinks accept",
                    format_count(max_bytes, count));
            settle(in, r, INTAKE_TOO_LONG, err.text);
            continue;
        }
        if (r->end == 0) {
            send_request(in, r);
        }
        if (r->end == 0) {
            return true;
        }
    }
    return false;
}

/* Asks for immediate commits while a request is near its deadline. Otherwise, a long commit
 * interval would make clients repeat their records although nothing has failed. Returns the time at
 * which the intake must advance again. */
static uint64_t hurry_late_requests(struct intake *in, uint64_t now_ms)
{
    uint64_t hurry_ms = UINT64_MAX;
    bool is_late;

    for (struct intake_request *r = in->requests; r != NULL && r->records > 0; r = r->next) {
        hurry_ms = MIN(hurry_ms, r->hurry_ms);
    }
    is_late = now_ms >= hurry_ms;
    if (is_late == in->is_hurried) {
        return is_late ? UINT64_MAX : hurry_ms;
    }
    if (!in->has_logged_hurry && in->options->shows_progress) {
        in->has_logged_hurry = true;
        cmd_notice("asking for an early commit, because a request has used half of --timeout; if "
                   "the sinks have a long commit interval, shorten it to get faster answers");
    }
    in->is_hurried = is_late;
    weft_source_hurry(in->source, is_late);
    return now_ms; /* The next exchange tells the node. */
}

void intake_submit(struct intake *in, struct intake_request *request)
{
    LIST_APPEND(intake_request, &in->requests, request, next);
}

uint64_t intake_advance(struct intake *in, uint64_t now_ms)
{
    bool has_more;
    uint64_t hurry_ms;
    uint64_t deadline_ms;

    if (in->source == NULL && now_ms >= in->reopen_ms) {
        open_source(in);
    }
    exchange(in, now_ms);
    has_more = in->state == INTAKE_RUNNING && send_requests(in);
    exchange(in, now_ms);
    deadline_ms = settle_requests(in, now_ms);
    if (in->state == INTAKE_CLOSED || in->state == INTAKE_REFUSING) {
        stop_reading(in); /* A request that is still queued starts again with its first record. */
        weft_source_close(in->source);
        in->source = NULL;
        return MIN(deadline_ms, in->reopen_ms);
    }
    hurry_ms = hurry_late_requests(in, now_ms);
    return has_more && can_send(in) ? now_ms : MIN(deadline_ms, hurry_ms);
}

int intake_close(struct intake *in, struct error *err)
{
    int rc = 0;

    assert(in->requests == NULL);
    if (in->state == INTAKE_RUNNING || in->state == INTAKE_STALLED) {
        weft_source_on_event(in->source, NULL, NULL);
        weft_source_set_timeout(in->source, FINISH_MS);
        (void)weft_source_finish(in->source);
        if (weft_source_acknowledged(in->source) < in->records) {
            rc = error_set(err, ERR_IO,
                    "some records of requests that have timed out are not known to be committed: "
                    "%s",
                    weft_source_error(in->source));
        }
    }
    weft_source_close(in->source);
    return rc;
}
