/* Group commit for `weft send --listen`: passes the records of many requests to one source, in order
 * of arrival, and reports the outcome of each request.
 *
 *   queued ──first record is passed──► sent ──last record is committed──► INTAKE_COMMITTED
 *     │                                  └── timeout, the source fails ──► INTAKE_UNKNOWN
 *     └── timeout, at-most-once stage ──► INTAKE_NOT_SENT
 *
 * Records are passed only to a source that has started as exactly-once and is not stalled, so that as
 * few requests as possible have an unknown outcome. A source that has failed is replaced, and the
 * queued requests wait for its successor. */
#pragma once

#include "connectors/listen/body.h"
#include "connectors/send/send_posix.h"

enum intake_outcome {
    INTAKE_COMMITTED,
    INTAKE_TOO_LONG, /* Nothing was sent, because a record exceeds the limit of the sinks. */
    INTAKE_SPLIT, /* Nothing was sent, because a sink would write a record as two. */
    INTAKE_NOT_SENT,
    INTAKE_UNKNOWN, /* Any of the records may be committed, now or later. */
};

/* The owner sets the first four fields. The body must have passed body_check. */
struct intake_request {
    void *owner;
    struct body body;
    uint64_t hurry_ms; /* From this time on, the request does not await the commit interval. */
    uint64_t deadline_ms;

    struct intake_request *next;
    uint64_t records; /* The number of its records that were passed to the source. */
    uint64_t end; /* The source's count after its last record, or 0 until that was passed. */
};

struct intake {
    /* The owner sets these two. `on_outcome` is called once for each request, which the intake has
     * forgotten by then. `reason` is empty for INTAKE_COMMITTED. */
    const struct send_options *options;
    void (*on_outcome)(
            struct intake_request *request, enum intake_outcome outcome, const char *reason);

    /*   CLOSED ──► ATTACHING ──► RUNNING ◄──► STALLED       A failure leads to CLOSED.
     *                  ▲ └─► REFUSING ─┐
     *                  └───────────────┘                                                */
    enum intake_state {
        INTAKE_CLOSED,
        INTAKE_ATTACHING,
        INTAKE_RUNNING,
        INTAKE_STALLED,
        INTAKE_REFUSING, /* The stage is not exactly-once. */
    } state;
    struct weft_source *source;
    uint64_t reopen_ms; /* This applies in the states CLOSED and REFUSING. */
    uint64_t records; /* The number of records that were passed to this source. */
    struct error obstacle; /* Why requests cannot be sent now. It is empty while they can. */
    bool is_hurried; /* The source asks for immediate commits. */
    bool has_logged_hurry;
    struct intake_request *requests;
    struct body_reader reader; /* Its body is NULL unless a request is partly passed. */
};

void intake_submit(struct intake *in, struct intake_request *request);

/* Reports the outcome of a submitted request at once, and drops the records that are not sent
 * yet. */
void intake_cancel(struct intake *in, struct intake_request *request, const char *reason);

/* Does all that is possible without waiting. Returns the time at which it must be called again, unless
 * weft_source_poll's events of `source` or a new request come first. */
uint64_t intake_advance(struct intake *in, uint64_t now_ms);

/* Ends the source's input, and closes it. No request may be left. Returns ERR_IO if records were sent
 * that are not known to be committed. */
int intake_close(struct intake *in, struct error *err);
