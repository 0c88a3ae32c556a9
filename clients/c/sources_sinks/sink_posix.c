/* The sink functions of weft.h, which receive records through the node's local socket.
 *
 * Credit-based flow control. Each GRANT frame acknowledges records and lets the node send
 * SINK_WINDOW_BYTES more. A GRANT is sent after SINK_GRANT_BYTES have been processed, and before
 * the program sleeps. A slow program therefore slows the sources, and no queue grows here.
 *
 * Checkpoints. The sink echoes a MARK when the program has accepted it and all records before it
 * are acknowledged.
 *
 * The end of the input. No records follow a MARK with the flag DRAIN. The sink answers it with DONE
 * when all records are acknowledged. */
#include "clients/c/sources_sinks/sink_posix.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

#include "base/macros.h"
#include "clients/c/stream_posix.h"
#include "shuffle/wire/reason.h"
#include "shuffle/wire/record.h"

enum {
    SINK_WINDOW_BYTES = 1 << 20,
    SINK_GRANT_BYTES = SINK_WINDOW_BYTES / 4,
};

struct weft_sink {
    struct stream stream;
    enum weft_format format;
    struct job_list *list; /* NULL unless the sink's job lists its sources. */
    bool is_committing;
    bool is_left_out;
    bool has_rejected_job; /* The listed sources have ended in an earlier job. */
    uint32_t interval_ms; /* The commit interval that each GRANT states. */
    uint32_t separators; /* The flags that each GRANT states. */
    bool holds_records; /* The program is reading records in the receive buffer. */
    bool is_drained; /* The node has announced the end of the input. */
    uint64_t records; /* The total number of records. Valid only if is_drained is set. */
    uint64_t sender; /* The node that sent the latest frame of records, or 0. */
    uint64_t next_sender; /* The node in the latest SENDER, which may only precede a loss. */
    uint64_t lost; /* the number of lost sources */
    struct error loss; /* the message for the first lost source */
    uint64_t acked_records; /* Records and bytes that the program has acknowledged. */
    uint64_t acked_bytes;
    uint64_t granted_records; /* Records and bytes that the last GRANT acknowledged. */
    uint64_t granted_bytes;

    struct shuffle_records batch; /* the frame that weft_sink_next is reading */
    uint64_t returned_records; /* Records and bytes that weft_sink_next has returned. */
    uint64_t returned_bytes;
    uint64_t read_records; /* Records and bytes that precede the records that the program holds. */
    uint64_t read_bytes;
};

/* --- to the node --- */

static void queue_grant(struct weft_sink *s)
{
    stream_queue(&s->stream, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){
                    .taken = s->acked_records,
                    .limit = s->acked_bytes + SINK_WINDOW_BYTES,
                    .record_max = SHUFFLE_RECORD_MAX,
                    .interval_ms = s->interval_ms,
                    .flags = s->separators,
            });
    s->granted_records = s->acked_records;
    s->granted_bytes = s->acked_bytes;
}

/* Sends a GRANT if the node has not been told about all acknowledged records. */
static void grant_if_pending(struct weft_sink *s)
{
    if (s->acked_records > s->granted_records) {
        queue_grant(s);
    }
}

/* Echoes the marks that are due. The node must first receive the acknowledgement of all records
 * before a mark. */
static void echo_marks(struct weft_sink *s)
{
    struct mark *due;

    while ((due = marks_next_to_echo(&s->stream.marks, s->acked_records)) != NULL) {
        grant_if_pending(s);
        stream_queue(&s->stream, SHUFFLE_TAG_MARK, &due->wire);
        due->is_echoed = true;
    }
}

/* Queues DONE and ends the sink, if the input has ended and all records are acknowledged. */
static void end_if_acked(struct weft_sink *s)
{
    if (!s->is_drained || s->acked_records < s->records || stream_result(&s->stream) != WEFT_OK) {
        return;
    }
    grant_if_pending(s);
    stream_queue(
            &s->stream, SHUFFLE_TAG_DONE, &(struct shuffle_wire_done){.taken = s->acked_records});
    s->stream.state = STREAM_ENDED;
}

void weft_sink_acknowledge(struct weft_sink *s, uint64_t records, uint64_t size)
{
    if (s == NULL) {
        return;
    }
    s->acked_records = records;
    s->acked_bytes = size;
    if (size - s->granted_bytes >= SINK_GRANT_BYTES) {
        queue_grant(s);
    }
    echo_marks(s);
    end_if_acked(s);
}

void sink_set_interval(struct weft_sink *s, uint32_t interval_ms)
{
    if (s != NULL && s->interval_ms != interval_ms && stream_result(&s->stream) == WEFT_OK) {
        s->interval_ms = interval_ms;
        queue_grant(s);
    }
}

void weft_sink_flush(struct weft_sink *s)
{
    if (s != NULL && stream_check_process(&s->stream) == WEFT_OK) {
        if (s->read_records > s->acked_records) {
            weft_sink_acknowledge(s, s->read_records, s->read_bytes);
        }
        grant_if_pending(s);
        client_flush(&s->stream.client);
    }
}

/* --- life cycle --- */

static struct shuffle_records batch_of(const struct weft_sink *s, struct bytes records)
{
    return shuffle_records_of(
            records, (uint8_t)s->format, s->format == WEFT_LAMINAR ? SIZE_MAX : SHUFFLE_RECORD_MAX);
}

static struct bytes recall_sources(
        const struct job_list *list, char text[static SHUFFLE_JOB_NAMES_BYTES])
{
    struct writer w = writer_of(text, SHUFFLE_JOB_NAMES_BYTES);
    struct shuffle_job_names names;

    job_list_recall(list, &names);
    shuffle_job_names_format(&names, &w);
    return writer_bytes(&w);
}

/* The result borrows `name`, into which the sink's options are encoded. */
static struct shuffle_wire_attach attach_of(
        struct sink_options o, char name[static SHUFFLE_SINK_OPTIONS_BYTES])
{
    char sources[SHUFFLE_JOB_NAMES_BYTES];

    if (o.list != NULL) {
        o.attach.has_sources = true;
        o.attach.sources = recall_sources(o.list, sources);
    }
    o.attach.has_since = shuffle_role_commits(o.role) && o.attach.since != WEFT_NO_EPOCH;
    return (struct shuffle_wire_attach){.role = o.role,
            .format = (uint8_t)o.format,
            .want = o.sources,
            .name = shuffle_sink_options_format(o.role, &o.attach, name)};
}

struct weft_sink *sink_open(const char *path, int fd, struct sink_options options)
{
    char name[SHUFFLE_SINK_OPTIONS_BYTES];
    struct shuffle_wire_attach attach = attach_of(options, name);
    struct weft_sink *s = calloc(1, sizeof(*s));

    if (s == NULL) {
        if (fd >= 0) {
            client_close(&(struct client){.fd = fd});
        }
        return NULL;
    }
    s->format = (enum weft_format)attach.format;
    s->list = options.list;
    s->is_committing = shuffle_role_commits(attach.role);
    s->interval_ms = options.interval_ms;
    s->separators = options.separators;
    s->batch = batch_of(s, bytes_of(NULL, 0));
    stream_open(&s->stream, path, fd, options.stage, &attach);
    /* LaminarDB's records are limited only by the maximum size of a frame. */
    s->stream.client.frame_max = s->format == WEFT_LAMINAR
                                         ? UINT32_MAX - 4
                                         : SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_RECORD_MAX + 1;
    if (stream_result(&s->stream) == WEFT_OK) {
        queue_grant(s);
        client_flush(&s->stream.client);
    }
    return s;
}

struct weft_sink *sink_open_worker(struct committer *c, int fd, struct sink_options options)
{
    struct commit_partition partition = c->lifecycle.options.partition;

    options.role = partition.count != 0 ? SHUFFLE_ROLE_PARTITION : SHUFFLE_ROLE_WORKER;
    options.format = WEFT_WHOLE;
    options.list = c->list.names != NULL ? &c->list : NULL;
    options.attach.since = run_file_epoch(&c->run);
    options.attach.partition = partition.index;
    options.attach.partitions = partition.count;
    options.attach.number = c->number;
    if (c->number == 0 && c->run.is_resumed && partition.count == 0) {
        options.attach.number = 1; /* Any number tells the node that the sink resumes its job. */
    }
    return sink_open(NULL, fd, options);
}

static struct weft_sink *open_sink(const char *path, int fd, const char *stage, uint32_t sources,
        enum weft_format format, bool is_committing, uint64_t since)
{
    return sink_open(path, fd,
            (struct sink_options){
                    .role = is_committing ? SHUFFLE_ROLE_COMMITTING_SINK : SHUFFLE_ROLE_SINK,
                    .stage = stage,
                    .sources = sources,
                    .format = format,
                    .attach.since = since});
}

static struct weft_sink *open_fixed(
        const char *path, int fd, const char *stage, uint32_t sources, uint32_t workers)
{
    return sink_open(path, fd,
            (struct sink_options){.role = SHUFFLE_ROLE_SINK,
                    .stage = stage,
                    .sources = sources,
                    .format = WEFT_WHOLE,
                    .attach = {.has_workers = true, .workers = workers}});
}

struct weft_sink *weft_sink_open(const char *path, const char *stage, uint32_t sources)
{
    return weft_sink_open_as(path, stage, sources, WEFT_WHOLE, false);
}

struct weft_sink *weft_sink_open_committing(const char *path, const char *stage, uint32_t sources)
{
    return weft_sink_open_as(path, stage, sources, WEFT_WHOLE, true);
}

struct weft_sink *weft_sink_open_as(const char *path, const char *stage, uint32_t sources,
        enum weft_format format, int is_committing)
{
    return open_sink(path, -1, stage, sources, format, is_committing, WEFT_NO_EPOCH);
}

struct weft_sink *weft_sink_open_workers(
        const char *path, const char *stage, uint32_t sources, uint32_t workers)
{
    return open_fixed(path, -1, stage, sources, workers);
}

struct weft_sink *weft_sink_open_since(
        const char *path, const char *stage, uint32_t sources, uint64_t since)
{
    return open_sink(path, -1, stage, sources, WEFT_WHOLE, true, since);
}

struct weft_sink *weft_sink_attach(
        int fd, const char *stage, uint32_t sources, enum weft_format format, int is_committing)
{
    return open_sink(NULL, fd, stage, sources, format, is_committing, WEFT_NO_EPOCH);
}

struct weft_sink *weft_sink_attach_workers(
        int fd, const char *stage, uint32_t sources, uint32_t workers)
{
    return open_fixed(NULL, fd, stage, sources, workers);
}

struct weft_sink *weft_sink_attach_since(
        int fd, const char *stage, uint32_t sources, enum weft_format format, uint64_t since)
{
    return open_sink(NULL, fd, stage, sources, format, true, since);
}

struct weft_sink *weft_sink_attach_shared(int fd, const char *stage, uint32_t sources,
        uint32_t number, uint64_t since, uint32_t ended)
{
    return sink_open(NULL, fd,
            (struct sink_options){.role = SHUFFLE_ROLE_WORKER,
                    .stage = stage,
                    .sources = sources,
                    .format = WEFT_WHOLE,
                    .attach = {.since = since, .number = number, .ended = ended}});
}

void weft_sink_close(struct weft_sink *s)
{
    if (s != NULL) {
        weft_sink_flush(s);
        stream_disconnect(&s->stream.client, s->stream.process);
        free(s);
    }
}

bool sink_waits_for(const struct weft_sink *s, enum shuffle_reason_code code)
{
    return s->stream.has_reported_wait && s->stream.reason_code == code;
}

bool sink_needs_operator(const struct weft_sink *s)
{
    return sink_waits_for(s, SHUFFLE_WAIT_DESTINATION) ||
           sink_waits_for(s, SHUFFLE_WAIT_UNFINISHED_SOURCE) ||
           sink_waits_for(s, SHUFFLE_WAIT_MORE_SOURCES);
}

enum lifecycle_loss sink_loss(const struct weft_sink *s)
{
    if (s->has_rejected_job) {
        return LIFECYCLE_REJECTED;
    }
    return lifecycle_loss_of(s->is_left_out, s->stream.reason_code);
}

const char *weft_sink_error(const struct weft_sink *s)
{
    return s == NULL ? CLIENT_NO_MEMORY : s->stream.error.text;
}

uint64_t weft_sink_sender(const struct weft_sink *s)
{
    return s == NULL ? 0 : s->sender;
}

uint64_t weft_sink_lost(const struct weft_sink *s)
{
    return s == NULL ? 0 : s->lost;
}

void weft_sink_set_timeout(struct weft_sink *s, int timeout_ms)
{
    if (s != NULL) {
        s->stream.timeout_ms = timeout_ms;
    }
}

void weft_sink_on_event(struct weft_sink *s, weft_event_function *function, void *context)
{
    if (s != NULL) {
        s->stream.on_event = function;
        s->stream.context = context;
    }
}

/* --- from the node --- */

static void on_first_source(struct weft_sink *s)
{
    if (s->stream.state == STREAM_ATTACHING) {
        stream_set_running(&s->stream, "no record has arrived yet");
        (void)stream_notify(
                &s->stream, &(struct weft_event){.type = WEFT_STARTED}, bytes_of(NULL, 0));
    }
}

/* The node sends ATTACHED twice: without a text when the sink has attached, and with a text when
 * the first source has attached. That source may have no records for this sink. */
static void on_sink_state(struct weft_sink *s, const union stream_frame *f)
{
    struct stream *st = &s->stream;

    if (f->state.code != SHUFFLE_STATE_ATTACHED || st->state == STREAM_RUNNING) {
        stream_on_frame(st, SHUFFLE_TAG_STATE, f);
    } else if (f->state.text.size > 0) {
        on_first_source(s);
    } else if (st->state == STREAM_ATTACHING) {
        (void)error_set(&st->waiting, 0, "waiting for a source");
        (void)stream_notify(st, &(struct weft_event){.type = WEFT_ATTACHED}, f->state.text);
    }
}

static void on_sink_mark(struct weft_sink *s, struct shuffle_wire_mark mark)
{
    if ((mark.flags & SHUFFLE_FLAG_DRAIN) != 0) {
        s->is_drained = true;
        s->records = mark.records_before;
        end_if_acked(s);
    } else if (stream_notify_mark(&s->stream, &mark)) {
        marks_add(&s->stream.marks, &mark);
        echo_marks(s);
    }
}

/* Handles a FAIL frame. A lost source is only counted, and any other failure ends the sink. */
static void on_fail(struct weft_sink *s, struct shuffle_wire_fail failed)
{
    struct stream *st = &s->stream;

    on_first_source(s);
    if (failed.code == SHUFFLE_FAIL_SOURCE_LOST) {
        if (s->lost++ == 0) {
            (void)error_set(
                    &s->loss, 0, "%.*s", (int)failed.text.size, (const char *)failed.text.data);
        }
        (void)stream_notify(st, &(struct weft_event){.type = WEFT_SOURCE_LOST}, failed.text);
        return;
    }
    s->is_left_out = s->is_committing && failed.code == SHUFFLE_FAIL_NODE_LOST;
    if (!s->is_left_out ||
            stream_notify(st, &(struct weft_event){.type = WEFT_LEFT_OUT}, failed.text)) {
        (void)stream_fail(st, "%.*s", (int)failed.text.size, (const char *)failed.text.data);
    }
}

static void on_sources(struct weft_sink *s, struct bytes text)
{
    struct error err;

    if (s->list != NULL && job_list_update(s->list, text, &err) != 0) {
        s->has_rejected_job = true;
        (void)stream_fail(&s->stream, "%s", err.text);
    }
}

static void on_frame(struct weft_sink *s, uint8_t tag, const union stream_frame *f)
{
    switch (tag) {
    case SHUFFLE_TAG_STATE:
        on_sink_state(s, f);
        break;
    case SHUFFLE_TAG_SENDER:
        s->next_sender = f->sender.node;
        break;
    case SHUFFLE_TAG_DATA:
        s->sender = s->next_sender;
        on_first_source(s);
        break;
    case SHUFFLE_TAG_MARK:
        on_sink_mark(s, f->mark);
        break;
    case SHUFFLE_TAG_FAIL:
        on_fail(s, f->fail);
        break;
    case SHUFFLE_TAG_WORKER:
        (void)stream_notify(&s->stream,
                &(struct weft_event){
                        .type = WEFT_NUMBER, .epoch = f->worker.epoch, .records = f->worker.number},
                bytes_of(NULL, 0));
        break;
    case SHUFFLE_TAG_SOURCES:
        on_sources(s, f->sources.text);
        break;
    default:
        stream_on_frame(&s->stream, tag, f);
        break;
    }
}

/* Handles the received frames up to the next frame of records. Returns 1 if there is one, and
 * otherwise 0. */
static int find_records(struct weft_sink *s, union stream_frame *decoded)
{
    struct stream *st = &s->stream;
    struct error err;
    struct frame frame;
    int rc = 0;

    while (stream_result(st) == WEFT_OK && !s->is_drained &&
            (rc = client_next_frame(&st->client, &frame, &err)) == 1) {
        if (frame.tag == SHUFFLE_TAG_HEADER) {
            (void)stream_notify(st, &(struct weft_event){.type = WEFT_HEADER}, frame.payload);
        } else if (stream_decode(&frame, decoded)) {
            on_frame(s, frame.tag, decoded);
            if (frame.tag == SHUFFLE_TAG_DATA) {
                return 1;
            }
        }
    }
    if (rc < 0) {
        (void)stream_fail(st, "%s", err.text);
    }
    return 0;
}

/* --- reading --- */

struct weft_poll weft_sink_poll(const struct weft_sink *s)
{
    short events = 0;

    if (s != NULL && client_queued_bytes(&s->stream.client) > 0) {
        events |= POLLOUT;
    }
    if (s != NULL && !s->holds_records && !s->is_drained && !s->stream.client.ended &&
            stream_result(&s->stream) == WEFT_OK) {
        events |= POLLIN;
    }
    return (struct weft_poll){.fd = events == 0 ? -1 : s->stream.client.fd, .events = events};
}

static int check_sink(struct weft_sink *s)
{
    if (s == NULL) {
        errno = ENOMEM;
        return WEFT_ERROR;
    }
    return stream_check_process(&s->stream);
}

/* Receiving may move the buffer, so nothing is received while the program is reading records in
 * it. */
int weft_sink_advance(struct weft_sink *s)
{
    struct client *c;

    if (check_sink(s) != WEFT_OK) {
        return WEFT_ERROR;
    }
    c = &s->stream.client;
    client_flush(c);
    if ((weft_sink_poll(s).events & POLLIN) != 0 && client_receive(c, NULL) != 0) {
        c->ended = true;
    }
    return stream_result(&s->stream);
}

int weft_sink_take(struct weft_sink *s, const void **records, size_t *size)
{
    union stream_frame found = {.data = {.stream = 0}};
    uint64_t deadline_ms = 0;
    bool waits = false;

    if (check_sink(s) != WEFT_OK) {
        return WEFT_ERROR;
    }
    s->holds_records = false;
    while (find_records(s, &found) == 0) {
        int rc = s->is_drained ? WEFT_END : stream_result(&s->stream);

        if (rc != WEFT_OK) {
            return rc;
        }
        if (s->stream.client.ended) {
            return stream_fail(
                    &s->stream, "the node closed the connection before the end of the input");
        }
        if (waits && deadline_ms == 0) {
            deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
        }
        if (waits && s->stream.timeout_ms != 0) {
            weft_sink_flush(s);
        }
        if (waits && stream_wait(&s->stream, weft_sink_poll(s), deadline_ms) != WEFT_OK) {
            return WEFT_AGAIN;
        }
        (void)weft_sink_advance(s);
        waits = true;
    }
    s->holds_records = true;
    *records = found.data.records.data;
    *size = found.data.records.size;
    return WEFT_OK;
}

int sink_await_sent(struct weft_sink *s, int timeout_ms)
{
    struct client *c = &s->stream.client;
    uint64_t deadline_ms = stream_deadline_ms(timeout_ms);

    while (client_flush(c), client_queued_bytes(c) > 0) {
        if (stream_wait(&s->stream, (struct weft_poll){c->fd, POLLOUT}, deadline_ms) != WEFT_OK) {
            return WEFT_AGAIN;
        }
    }
    return WEFT_END;
}

/* Acknowledges the records that have been read, and waits for the next frame of records. */
static int next_batch(struct weft_sink *s)
{
    const void *records = NULL;
    size_t size = 0;
    int rc;

    if (s->batch.failed) {
        return stream_fail(&s->stream, "the node sent a truncated record");
    }
    weft_sink_acknowledge(s, s->read_records, s->read_bytes);
    rc = weft_sink_take(s, &records, &size);
    if (rc == WEFT_OK) {
        s->batch = batch_of(s, bytes_of(records, size));
        client_flush(&s->stream.client); /* A checkpoint must not wait for the later records. */
    } else if (rc == WEFT_END) {
        rc = sink_await_sent(s, s->stream.timeout_ms);
        if (rc == WEFT_END && s->lost > 0) {
            s->stream.error = s->loss;
            if (s->lost > 1) {
                error_append(&s->stream.error, "; and %" PRIu64 " more", s->lost - 1);
            }
            rc = stream_error(&s->stream.error);
        }
    } else if (rc == WEFT_AGAIN) {
        weft_sink_flush(s);
    }
    return rc;
}

static inline int read_record(struct weft_sink *s, struct weft_record *record, unsigned options)
{
    struct shuffle_record next;
    int rc;

    if (s == NULL) {
        return check_sink(s);
    }
    if ((options & WEFT_NEXT_KEEP) == 0) {
        s->read_records = s->returned_records;
        s->read_bytes = s->returned_bytes;
    }
    while (!shuffle_records_next(&s->batch, &next)) {
        rc = (options & (WEFT_NEXT_BUFFERED | WEFT_NEXT_KEEP)) != 0 ? WEFT_AGAIN : next_batch(s);
        if (rc != WEFT_OK) {
            return rc;
        }
    }
    if ((options & WEFT_NEXT_PEEK) != 0) {
        s->batch.at = next.whole.data;
    } else {
        s->returned_records++;
        s->returned_bytes += next.whole.size;
    }
    *record = (struct weft_record){(const char *)next.body.data, next.body.size};
    return WEFT_OK;
}

int weft_sink_next(struct weft_sink *s, struct weft_record *record)
{
    return read_record(s, record, 0);
}

int weft_sink_next_with(struct weft_sink *s, struct weft_record *record, unsigned options)
{
    return read_record(s, record, options);
}

uint64_t weft_sink_acknowledged(const struct weft_sink *s)
{
    return s == NULL ? 0 : MAX(s->read_records, s->acked_records);
}
