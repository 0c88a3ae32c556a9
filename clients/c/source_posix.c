/* A source on the node's local socket.
 *
 * Records are packed into DATA frames in the connection's send queue. The open frame is
 * the last one there, and is closed when it is full or when the queue is sent.
 *
 * Backpressure. A record that needs another frame waits while SOURCE_QUEUE_BYTES are
 * queued. The node does not read the socket while a sink is slow.
 *
 * Positions. A program may set a position after every record, so setting one does not close
 * the open frame. Only the newest position is kept, and it follows the next frame that is
 * closed. */
#include "clients/c/source_posix.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/format.h"
#include "clients/c/linger_posix.h"
#include "clients/c/packer.h"
#include "clients/c/sharing_posix.h"
#include "clients/c/source_status_posix.h"
#include "clients/c/stream_posix.h"
#include "shuffle/wire/reason.h"
#include "shuffle/wire/legacy_texts.h"

enum {
    SOURCE_QUEUE_BYTES = 256 << 10, /* The limit for closed frames in the send queue. */
};

static_assert(WEFT_POSITION_MAX == SHUFFLE_POSITION_MAX, "weft.h has the limit of the protocol");

#define OLDER_NODE "runs a release before 0.8, which cannot send to one node"

/* A place in the program's input. */
struct position {
    uint64_t records; /* the number of records before this place */
    size_t size; /* 0 if there is no position */
    uint8_t data[WEFT_POSITION_MAX];
};

/*   OPEN ──weft_source_finish──► DRAINING
 *     └───────weft_source_fail──────┴──► FAILING */
enum source_input {
    SOURCE_INPUT_OPEN,
    SOURCE_INPUT_DRAINING, /* The end of the input has been queued for the node. */
    SOURCE_INPUT_FAILING, /* The program has failed the source, and awaits the node's answer. */
};

struct weft_source {
    struct stream stream;
    struct linger linger;
    struct sharing sharing;
    struct source_status status;
    enum weft_format format;
    struct packer packer;
    _Atomic uint64_t acked; /* This is also read without the lock. */
    uint64_t mode; /* The enum shuffle_grant_mode from GRANT, or 0. */
    bool has_described_commits; /* The reason for the failure says how much is committed. */
    uint64_t committed; /* Records that were committed under its name before it started. */
    /* The last committed position. It counts all records under the source's name. */
    struct position stored;
    /* The newest position that is not sent yet. It counts only the records of this connection. */
    struct position unsent;
    uint32_t node_flags; /* The flags of the node's GRANT, and of this source's latest GRANT. */
    uint32_t sent_flags;
    bool is_hurried;
    bool wants_own_marks; /* The event function ignores epochs that commit nothing of the source. */
    bool has_name;
    bool is_direct; /* The program has called weft_source_set_node. */
    bool node_stores_positions;
    bool awaits_answer; /* The source is named or direct, and has received nothing from the node yet. */
    bool has_grant; /* GRANT has arrived, so `committed` is known and the node accepts HEADER. */
    bool has_ended; /* An earlier source with this name ended after the committed records. */
    bool must_report_end; /* The name is unfinished again until this source reports its end. */
    /* The node's limit for a record and its header, or 0 for the common limit. */
    size_t record_max;
    enum source_input input;
};

/* A record that is not encoded yet. The format determines which fields are used. */
struct item {
    enum weft_format format;
    struct bytes body;
    struct bytes key; /* a part of the body */
    uint64_t number; /* the key's hash, or LaminarDB's peer */
    uint32_t vnode;
};

/* --- state --- */

static void store_position(struct position *p, uint64_t records, struct bytes position)
{
    assert(position.size > 0 && position.size <= sizeof(p->data));
    p->records = records;
    p->size = position.size;
    memcpy(p->data, position.data, position.size);
}

/* Returns the number of committed records after the stored position. */
static uint64_t records_to_skip(const struct weft_source *s)
{
    return s->committed - s->stored.records;
}

/* A position is held back until the source has started, as records are. */
static bool is_position_due(const struct weft_source *s)
{
    return s->unsent.size > 0 && s->stream.state == STREAM_RUNNING;
}

static bool has_unsent_data(const struct weft_source *s)
{
    return s->packer.records > s->packer.first || client_queued_bytes(&s->stream.client) > 0 ||
           is_position_due(s);
}

bool source_stores_positions(const struct weft_source *s)
{
    return s->node_stores_positions;
}

static bool is_exactly_once(const struct weft_source *s)
{
    return s->has_name || s->mode == SHUFFLE_GRANT_EXACTLY_ONCE;
}

bool source_lacks_sink(const struct weft_source *s)
{
    return s->stream.reason_code == SHUFFLE_WAIT_NO_SINK;
}

const char *weft_source_error(const struct weft_source *s)
{
    return s == NULL ? CLIENT_NO_MEMORY : s->stream.error.text;
}

uint64_t weft_source_acknowledged(const struct weft_source *s)
{
    return s == NULL ? 0 : s->acked;
}

void weft_source_set_timeout(struct weft_source *s, int timeout_ms)
{
    if (s != NULL) {
        s->stream.timeout_ms = timeout_ms;
    }
}

void weft_source_on_event(struct weft_source *s, weft_event_function *function, void *context)
{
    if (s != NULL) {
        s->stream.on_event = function;
        s->stream.context = context;
    }
}

void source_omit_empty_commits(struct weft_source *s)
{
    if (s != NULL) {
        s->wants_own_marks = true;
    }
}

/* --- from the node --- */

/* Once the program has failed the source, `waiting` holds its reason and must not be
 * overwritten. */
static void on_source_state(struct weft_source *s, struct bytes payload)
{
    struct stream *st = &s->stream;
    struct shuffle_wire_state state;

    if (s->input == SOURCE_INPUT_FAILING) {
        return;
    }
    if (s->is_direct && shuffle_legacy_is_invalid_name(payload)) {
        (void)stream_fail(st, "the local node " OLDER_NODE "; upgrade it");
        return;
    }
    if (st->state != STREAM_ATTACHING || !shuffle_wire_decode(SHUFFLE_TAG_STATE, payload, &state) ||
            state.code != SHUFFLE_STATE_ATTACHED) {
        stream_on_state(st, payload);
        return;
    }
    stream_set_running(st, "the sinks have not accepted the records yet");
    (void)stream_notify(st, &(struct weft_event){.type = WEFT_STARTED}, state.text);
}

static void on_result(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_result result;

    if (shuffle_wire_decode(SHUFFLE_TAG_RESULT, payload, &result) && result.id == 0) {
        (void)stream_notify(&s->stream, &(struct weft_event){.type = WEFT_REPORT}, result.json);
    }
}

static void on_source_mark(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_mark mark;

    if (shuffle_wire_decode(SHUFFLE_TAG_MARK, payload, &mark)) {
        marks_add(&s->stream.marks, &mark);
        (void)stream_notify_mark(&s->stream, &mark);
    }
}

/* On an exactly-once stage, a committed checkpoint confirms the records before its mark. */
static void on_source_outcome(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_outcome outcome;

    if (is_exactly_once(s) && shuffle_wire_decode(SHUFFLE_TAG_OUTCOME, payload, &outcome) &&
            outcome.code == SHUFFLE_OUTCOME_COMMITTED) {
        const struct mark *mark = marks_find(&s->stream.marks, outcome.cut_id);

        if (mark != NULL && mark->wire.records_before > s->acked) {
            s->acked = mark->wire.records_before;
        }
    }
    stream_on_outcome(&s->stream, payload);
}

/* Handles the node's last frame. If the program has failed the source, the program's reason takes
 * precedence. */
static void on_end(struct weft_source *s, uint64_t acked, const struct bytes *reason)
{
    struct stream *st = &s->stream;
    uint64_t sent = s->packer.records;
    char counts[2][FORMAT_TEXT_BYTES];

    s->acked = acked;
    if (!stream_notify(st, &(struct weft_event){.type = WEFT_CONFIRMED, .records = acked},
                bytes_of(NULL, 0))) {
        return;
    }
    if (s->input == SOURCE_INPUT_FAILING) {
        (void)stream_fail(st, "%s", st->waiting.text);
    } else if (reason != NULL) {
        (void)stream_fail(st, "%.*s", (int)reason->size, (const char *)reason->data);
    } else if (acked != sent) {
        (void)stream_fail(st, "only %s of %s records were confirmed",
                format_count(acked, counts[0]), format_count(sent, counts[1]));
    } else {
        st->state = STREAM_ENDED;
    }
}

/* The node sends POSITION before the GRANT that gives the source its name. */
static void on_position(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_position frame;

    if (!shuffle_wire_decode(SHUFFLE_TAG_POSITION, payload, &frame)) {
        return;
    }
    s->node_stores_positions = true;
    s->stored = (struct position){0};
    if (frame.position.size > 0) {
        store_position(&s->stored, frame.records, frame.position);
    }
}

/* The promise is sent at once, because the program may fail before it calls the source again. */
static void promise_end(struct weft_source *s)
{
    s->must_report_end = true;
    s->has_ended = true; /* GRANT does not say so if an earlier rerun has failed. */
    stream_queue(&s->stream, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.flags = s->sent_flags | SHUFFLE_GRANT_REPORTS_END});
    client_flush(&s->stream.client);
}

/* The node sends GRANT before the source starts. */
static void on_grant(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_grant grant;

    if (shuffle_wire_decode(SHUFFLE_TAG_GRANT, payload, &grant)) {
        s->record_max = grant.record_max;
        s->committed = grant.taken;
        s->mode = grant.limit;
        s->has_ended |= grant.has_ended != 0;
        s->has_grant = true;
        s->node_flags = grant.flags;
        if ((grant.flags & SHUFFLE_GRANT_REPORTS_END) != 0 && s->input == SOURCE_INPUT_OPEN) {
            promise_end(s);
        }
        source_status_running(&s->status);
    }
}

static void on_done(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_done done;

    if (shuffle_wire_decode(SHUFFLE_TAG_DONE, payload, &done)) {
        on_end(s, done.taken, NULL);
    }
}

static void on_fail(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_fail failed;

    if (shuffle_wire_decode(SHUFFLE_TAG_FAIL, payload, &failed)) {
        on_end(s, failed.taken, &failed.text);
    }
}

static void on_frame(struct weft_source *s, const struct frame *frame)
{
    s->awaits_answer = false;
    switch (frame->tag) {
    case SHUFFLE_TAG_REASON:
        stream_on_reason(&s->stream, frame->payload);
        break;
    case SHUFFLE_TAG_STATE:
        on_source_state(s, frame->payload);
        break;
    case SHUFFLE_TAG_RESULT:
        on_result(s, frame->payload);
        break;
    case SHUFFLE_TAG_POSITION:
        on_position(s, frame->payload);
        break;
    case SHUFFLE_TAG_GRANT:
        on_grant(s, frame->payload);
        break;
    case SHUFFLE_TAG_MARK:
        on_source_mark(s, frame->payload);
        break;
    case SHUFFLE_TAG_OUTCOME:
        on_source_outcome(s, frame->payload);
        break;
    case SHUFFLE_TAG_DONE:
        on_done(s, frame->payload);
        break;
    case SHUFFLE_TAG_FAIL:
        on_fail(s, frame->payload);
        break;
    default: /* Ignore frames that this version does not know. */
        break;
    }
}

static void on_disconnect(struct weft_source *s)
{
    char unconfirmed[FORMAT_TEXT_BYTES];
    char sent[FORMAT_TEXT_BYTES];

    if (s->input == SOURCE_INPUT_FAILING) {
        (void)stream_fail(&s->stream, "%s", s->stream.waiting.text);
    } else if (s->awaits_answer && s->is_direct) {
        (void)stream_fail(
                &s->stream, "the node closed the connection: it has stopped, or " OLDER_NODE);
    } else if (s->awaits_answer) {
        (void)stream_fail(&s->stream, "the node closed the connection: it has stopped, or its "
                                      "version of Weft does not support pipes and named sources");
    } else if (s->acked >= s->packer.records) {
        (void)stream_fail(
                &s->stream, "the node closed the connection before the source had finished");
    } else if (s->acked > 0) {
        (void)stream_fail(&s->stream,
                "the node closed the connection before confirming the last %s of the %s records "
                "that were sent; some or all of them may have been delivered",
                format_count(s->packer.records - s->acked, unconfirmed),
                format_count(s->packer.records, sent));
    } else {
        (void)stream_fail(&s->stream,
                "the node closed the connection before confirming the %s records that were sent; "
                "some or all of them may have been delivered",
                format_count(s->packer.records, sent));
    }
}

static void receive(struct weft_source *s)
{
    struct stream *st = &s->stream;
    struct error err;
    struct frame frame;
    int rc = client_receive(&st->client, &err);

    while (rc == 0 && stream_result(st) == WEFT_OK &&
            (rc = client_next_frame(&st->client, &frame, &err)) == 1) {
        on_frame(s, &frame);
        rc = 0;
    }
    if (rc < 0) {
        (void)stream_fail(st, "%s", err.text);
    } else if (st->client.ended && stream_result(st) == WEFT_OK) {
        on_disconnect(s);
    }
}

/* --- to the node --- */

static void queue_position(struct weft_source *s)
{
    stream_queue(&s->stream, SHUFFLE_TAG_POSITION,
            &(struct shuffle_wire_position){
                    .records = s->unsent.records,
                    .position = bytes_of(s->unsent.data, s->unsent.size),
            });
    s->unsent.size = 0;
}

/* Only an event function can observe the epochs that commit nothing of this source. */
static void queue_flags_if_changed(struct weft_source *s)
{
    uint32_t flags = s->stream.on_event == NULL || s->wants_own_marks
                             ? s->node_flags & SHUFFLE_GRANT_OWN_MARKS
                             : 0;

    flags |= s->is_hurried ? s->node_flags & SHUFFLE_GRANT_HURRY : 0;
    if (flags != s->sent_flags && s->input == SOURCE_INPUT_OPEN) {
        s->sent_flags = flags;
        stream_queue(&s->stream, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.flags = flags});
    }
}

/* Queues the open frame, followed by the newest position. */
static void close_frame(struct weft_source *s)
{
    client_queue_reserved(&s->stream.client, packer_close(&s->packer));
    /* With no capacity, the next record takes the slow path and opens a new frame. */
    s->packer.capacity = 0;
    queue_flags_if_changed(s);
    if (is_position_due(s)) {
        queue_position(s);
    }
}

/* Sends and receives as much as possible without blocking. Returns the same as stream_result. */
static int advance(struct weft_source *s)
{
    if (stream_result(&s->stream) == WEFT_OK && stream_check_process(&s->stream) == WEFT_OK) {
        close_frame(s);
        client_flush(&s->stream.client);
        receive(s);
    }
    return stream_result(&s->stream);
}

static struct weft_poll poll_events(const struct weft_source *s)
{
    if (stream_result(&s->stream) != WEFT_OK) {
        return (struct weft_poll){.fd = -1};
    }
    return (struct weft_poll){
            .fd = s->stream.client.fd,
            .events = has_unsent_data(s) ? POLLIN | POLLOUT : POLLIN,
    };
}

/* Works like exchange_frames, but lets other threads use the source during the wait. */
static int exchange_frames_shared(struct weft_source *s, uint64_t deadline_ms)
{
    struct stream *st = &s->stream;
    enum sharing_result result;

    if (stream_result(st) != WEFT_OK || stream_check_process(st) != WEFT_OK) {
        return stream_result(st);
    }
    result = sharing_wait(&s->sharing, poll_events(s), deadline_ms);
    if (result == SHARING_TIMED_OUT && stream_result(st) == WEFT_OK) {
        st->error = st->waiting;
        return WEFT_AGAIN;
    }
    return result == SHARING_LED ? advance(s) : stream_result(st);
}

/* Waits until the socket is ready, and then sends and receives once. */
static int exchange_frames(struct weft_source *s, uint64_t deadline_ms)
{
    int rc;

    if (s->sharing.mutex != NULL) {
        return exchange_frames_shared(s, deadline_ms);
    }
    rc = stream_wait(&s->stream, poll_events(s), deadline_ms);
    return rc == WEFT_OK ? advance(s) : rc;
}

static bool is_ready(const struct weft_source *s)
{
    return s->stream.state == STREAM_RUNNING && s->input == SOURCE_INPUT_OPEN &&
           !s->stream.client.is_send_closed &&
           client_queued_bytes(&s->stream.client) < SOURCE_QUEUE_BYTES;
}

/* This function and put_item are inline, because they run for every record. */
static inline bool pack_item(struct weft_source *s, const struct item *item)
{
    switch (item->format) {
    case WEFT_WHOLE:
        return packer_add_whole(&s->packer, item->body);
    case WEFT_KEYED:
        return packer_add_keyed(&s->packer, item->body, item->key);
    case WEFT_HASHED:
        return packer_add_hashed(&s->packer, item->number, item->body);
    case WEFT_LAMINAR:
        break;
    }
    return packer_add_laminar(&s->packer, item->number, item->vnode, item->body);
}

/* Begins a frame with room for at least this record. */
static int add_in_next_frame(struct weft_source *s, const struct item *item)
{
    size_t room = PACKER_HEAD_BYTES + SHUFFLE_LAMINAR_HEAD_BYTES + item->body.size;
    uint8_t *memory;
    bool is_added;

    if (room < PACKER_ROOM_BYTES) {
        room = PACKER_ROOM_BYTES;
    }
    close_frame(s);
    memory = client_reserve(&s->stream.client, room);
    if (memory == NULL) {
        (void)sharing_wake_leader(&s->sharing);
        return stream_fail(&s->stream, CLIENT_NO_MEMORY);
    }
    packer_begin(&s->packer, memory, room);
    is_added = pack_item(s, item);
    assert(is_added);
    return WEFT_OK;
}

size_t weft_source_record_max(const struct weft_source *s)
{
    size_t max_bytes = SHUFFLE_RECORD_COMMON_MAX;

    if (s == NULL || s->stream.state == STREAM_ATTACHING) {
        return SHUFFLE_BODY_MAX;
    }
    if (s->record_max > max_bytes) {
        max_bytes = s->record_max;
    }
    max_bytes -= shuffle_record_head_bytes((uint8_t)s->format);
    return max_bytes < SHUFFLE_BODY_MAX ? max_bytes : SHUFFLE_BODY_MAX;
}

/* Rejects an invalid record, without failing the source. */
static int check_item(struct weft_source *s, const struct item *item)
{
    size_t max_bytes = weft_source_record_max(s);
    struct error *err = &s->stream.error;

    if (item->format != s->format) {
        return error_set(err, WEFT_ERROR,
                "this function cannot be used with the record format that the source was opened "
                "with");
    }
    if (s->format != WEFT_LAMINAR && item->body.size > max_bytes) {
        return error_set(err, WEFT_ERROR,
                "a record of %zu bytes is too long; the sinks accept at most %zu", item->body.size,
                max_bytes);
    }
    if (s->input != SOURCE_INPUT_OPEN) {
        return error_set(err, WEFT_ERROR, "a record cannot be sent after the end of the input");
    }
    return WEFT_OK;
}

/* The slow path of sending: validates the record, waits until the source is ready, and adds the
 * record to a new frame. The record is validated again after the wait, because the sinks' size
 * limit is known only once the source has started. */
static int add_when_ready(struct weft_source *s, const struct item *item)
{
    uint64_t deadline_ms;
    int rc;

    if (stream_result(&s->stream) != WEFT_OK || check_item(s, item) != WEFT_OK) {
        return WEFT_ERROR;
    }
    deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
    while (!is_ready(s)) {
        rc = exchange_frames(s, deadline_ms);
        if (rc != WEFT_OK) {
            /* Another thread may have ended the input during the wait. */
            return rc == WEFT_END ? check_item(s, item) : rc;
        }
    }
    return check_item(s, item) == WEFT_OK ? add_in_next_frame(s, item) : WEFT_ERROR;
}

/* Adds the record to the open frame, or takes the slow path if it does not fit. */
static inline int put_item(struct weft_source *s, const struct item *item)
{
    return s->format == item->format && pack_item(s, item) ? WEFT_OK : add_when_ready(s, item);
}

/* `key` points into `body` unless the source's format is WEFT_HASHED. */
static inline struct item keyed_item(
        const struct weft_source *s, struct bytes body, struct bytes key)
{
    if (s->format == WEFT_HASHED) {
        return (struct item){.format = WEFT_HASHED, .body = body, .number = packer_hash(key)};
    }
    return (struct item){.format = WEFT_KEYED, .body = body, .key = key};
}

static int send_whole(struct weft_source *s, struct bytes body)
{
    struct item item = s->format == WEFT_WHOLE ? (struct item){.format = WEFT_WHOLE, .body = body}
                                               : keyed_item(s, body, bytes_line(body));

    return put_item(s, &item);
}

/* This function is inline, because it runs for every record. */
static inline int send_one(struct weft_source *s, const void *record, size_t size)
{
    struct bytes body = bytes_of(record, size);
    bool is_added = s->format == WEFT_KEYED
                            ? packer_add_keyed(&s->packer, body, bytes_line(body))
                            : s->format == WEFT_WHOLE && packer_add_whole(&s->packer, body);

    return is_added ? WEFT_OK : send_whole(s, body);
}

static int flush(struct weft_source *s)
{
    uint64_t deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
    int rc = stream_result(&s->stream);

    if (rc != WEFT_OK) {
        return WEFT_ERROR;
    }
    close_frame(s);
    while (rc == WEFT_OK && client_queued_bytes(&s->stream.client) > 0) {
        rc = exchange_frames(s, deadline_ms);
    }
    return rc;
}

/* Adds to the source's error how many of the first `count` records are committed. */
static void describe_commits(struct weft_source *s, uint64_t count, const char *others)
{
    const struct error reason = s->stream.error;
    char counts[2][FORMAT_TEXT_BYTES];
    struct error note;
    struct bytes text = bytes_text(reason.text);
    size_t room;

    (void)error_set(&note, 0, "; %s of %s records are known to be committed, and the others %s",
            format_count(s->acked, counts[0]), format_count(count, counts[1]), others);
    room = sizeof(reason.text) - 1 - strlen(note.text);
    if (text.size > room) {
        text = bytes_trim_partial_utf8(bytes_of(text.data, room));
    }
    (void)error_set(&s->stream.error, 0, "%.*s%s", (int)text.size, reason.text, note.text);
}

/* Waits until the stage's delivery mode is known, and returns an error, without failing the source,
 * unless it is exactly-once. A node always sends GRANT for an exactly-once stage. */
static int require_exactly_once(struct weft_source *s, uint64_t deadline_ms)
{
    int rc = stream_result(&s->stream);

    while (rc == WEFT_OK && !is_exactly_once(s) && s->stream.state == STREAM_ATTACHING) {
        rc = exchange_frames(s, deadline_ms);
    }
    if (is_exactly_once(s)) {
        return WEFT_OK;
    }
    if (rc == WEFT_ERROR || rc == WEFT_AGAIN) {
        return rc;
    }
    return error_set(&s->stream.error, WEFT_ERROR, "cannot wait for a commit, because %s",
            s->has_grant && s->mode != SHUFFLE_GRANT_AT_MOST_ONCE
                    ? "the node is too old to report whether the stage is exactly-once; upgrade "
                      "the node, or give the source a name"
                    : "the stage has at-most-once sinks, which do not commit records");
}

static int wait_for_commit(struct weft_source *s)
{
    uint64_t deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
    uint64_t count = s->packer.records;
    /* A source that has already failed may have rejected a record that `count` omits. */
    bool had_failed = s->stream.state == STREAM_FAILED;
    int rc = require_exactly_once(s, deadline_ms);

    if (rc != WEFT_OK) {
        return rc;
    }
    rc = stream_result(&s->stream);
    while (rc == WEFT_OK && s->acked < count) {
        rc = exchange_frames(s, deadline_ms);
        /* The traffic of other threads must not extend the wait. */
        if (rc == WEFT_OK && s->acked < count && client_remaining_ms(deadline_ms) == 0) {
            s->stream.error = s->stream.waiting;
            rc = WEFT_AGAIN;
        }
    }
    if (s->acked >= count && !had_failed) {
        return WEFT_OK;
    }
    if (rc == WEFT_AGAIN) {
        describe_commits(s, count, "may still be committed");
    } else if (s->acked < count && !s->has_described_commits) {
        s->has_described_commits = true;
        describe_commits(s, s->packer.records, "may have been committed too");
    }
    return rc;
}

/* Waits until the node has granted the source its name, or the source has started. */
static int wait_for_name(struct weft_source *s)
{
    uint64_t deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
    int rc = stream_result(&s->stream);

    while (rc == WEFT_OK && !s->has_grant && s->stream.state == STREAM_ATTACHING) {
        rc = exchange_frames(s, deadline_ms);
    }
    return rc;
}

static void put_position(struct weft_source *s, struct bytes position)
{
    if (s->node_stores_positions && s->input == SOURCE_INPUT_OPEN) {
        store_position(&s->unsent, s->packer.records, position);
    }
}

/* True if the program may still be skipping committed records. A position from that time would be
 * stored as if all committed records came before it, and the next run would send some of them
 * again. */
static bool may_be_skipping(const struct weft_source *s)
{
    return s->packer.records == 0 && (!s->has_grant || records_to_skip(s) > 0);
}

static int set_position(struct weft_source *s, struct bytes position)
{
    struct error *err = &s->stream.error;

    if (s->stream.state == STREAM_FAILED) {
        return WEFT_ERROR;
    }
    if (!s->has_name) {
        return error_set(err, WEFT_ERROR,
                "only a named source can set a position: open the source with a name");
    }
    if (position.size == 0 || position.size > WEFT_POSITION_MAX) {
        return error_set(err, WEFT_ERROR,
                "the position has %zu bytes, and must have between 1 and %d", position.size,
                WEFT_POSITION_MAX);
    }
    if (s->stream.state == STREAM_ENDED || s->input != SOURCE_INPUT_OPEN) {
        return error_set(err, WEFT_ERROR, "a position cannot be set after the end of the input");
    }
    if (!may_be_skipping(s)) {
        put_position(s, position);
    }
    return WEFT_OK;
}

/* Appends a NUL and the id to the last field of ATTACH, which must be the only frame in the send queue. Any
 * error fails the source, because it would otherwise send its records to other nodes. */
static int set_node(struct weft_source *s, uint64_t id)
{
    struct client *c = &s->stream.client;
    size_t queued_bytes = client_queued_bytes(c);
    char suffix[1 + sizeof("18446744073709551615")];
    size_t size = (size_t)snprintf(suffix, sizeof(suffix), "%c%llu", '\0', (unsigned long long)id);
    struct frame attach;
    size_t frame_bytes;
    uint8_t *end;

    if (s->stream.state == STREAM_FAILED) {
        return WEFT_ERROR;
    }
    if (s->is_direct || s->stream.state != STREAM_ATTACHING ||
            frame_peek(bytes_of(c->out.data + c->out.start, queued_bytes), &attach, &frame_bytes) !=
                    FRAME_WHOLE ||
            attach.tag != SHUFFLE_TAG_ATTACH || frame_bytes != queued_bytes) {
        return stream_fail(
                &s->stream, "call weft_source_set_node only once, before the source is first used");
    }
    end = client_reserve(c, size);
    if (end == NULL) {
        return stream_fail(&s->stream, CLIENT_NO_MEMORY);
    }
    memcpy(end, suffix, size);
    frame_put_header(end - frame_bytes, SHUFFLE_TAG_ATTACH, attach.payload.size + size);
    client_queue_reserved(c, size);
    s->is_direct = true;
    s->awaits_answer = true;
    return WEFT_OK;
}

/* Queues the MARK frame that announces the end of the input. */
static void queue_drain(struct weft_source *s)
{
    close_frame(s);
    stream_queue(&s->stream, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){
                    .records_before = s->packer.records,
                    .flags = SHUFFLE_FLAG_DRAIN,
            });
    s->input = SOURCE_INPUT_DRAINING;
}

static int finish_source(struct weft_source *s)
{
    uint64_t deadline_ms = stream_deadline_ms(s->stream.timeout_ms);
    int rc = stream_result(&s->stream);

    if (rc == WEFT_OK && s->stream.state == STREAM_ATTACHING && s->has_ended &&
            !s->must_report_end) {
        s->stream.state = STREAM_ENDED; /* No further record was sent. */
        return WEFT_OK;
    }
    while (rc == WEFT_OK) {
        if ((s->stream.state == STREAM_RUNNING || s->must_report_end) &&
                s->input == SOURCE_INPUT_OPEN) {
            queue_drain(s);
        }
        rc = exchange_frames(s, deadline_ms);
    }
    return rc == WEFT_END ? WEFT_OK : rc;
}

/* Queues a FAIL frame. `reason` becomes the source's error once the node has answered. */
static void queue_failure(struct weft_source *s, const char *reason)
{
    if (stream_result(&s->stream) != WEFT_OK) {
        return;
    }
    source_status_end(&s->status, reason);
    close_frame(s);
    (void)error_set(&s->stream.waiting, 0, "%s", reason);
    stream_queue(&s->stream, SHUFFLE_TAG_FAIL,
            &(struct shuffle_wire_fail){
                    .taken = s->packer.records,
                    .code = SHUFFLE_FAIL_SOURCE_LOST,
                    .text = bytes_text(s->stream.waiting.text),
            });
    s->input = SOURCE_INPUT_FAILING;
}

/* --- public functions, which take the lock --- */

/* Takes the lock, or returns false if the source cannot be used. Checking for a fork calls getpid,
 * which costs more than packing a record. The check is therefore made only once per LINGER_MS, and
 * before the source sends or receives. */
static inline bool lock_source(struct weft_source *s)
{
    if (s == NULL || (s->stream.timeout_ms != 0 && !s->linger.is_due &&
                             stream_check_process(&s->stream) != WEFT_OK)) {
        return false;
    }
    linger_lock(&s->linger);
    return true;
}

/* Schedules a delayed flush if data is left unsent, releases the lock, and returns `rc`. */
static inline int unlock_source(struct weft_source *s, int rc)
{
    if (s->stream.timeout_ms != 0 && !s->linger.is_due && has_unsent_data(s)) {
        linger_schedule(&s->linger);
    }
    linger_unlock(&s->linger);
    return rc;
}

/* Rejects a call without failing the source. */
static int reject(struct weft_source *s, const char *reason)
{
    return lock_source(s) ? unlock_source(s, error_set(&s->stream.error, WEFT_ERROR, "%s", reason))
                          : WEFT_ERROR;
}

/* This function schedules no flush, because the program may yet choose a timeout of 0. */
int weft_source_set_node(struct weft_source *s, uint64_t id)
{
    int rc;

    if (!lock_source(s)) {
        return WEFT_ERROR;
    }
    rc = set_node(s, id);
    linger_unlock(&s->linger);
    return rc;
}

int weft_source_send(struct weft_source *s, const void *record, size_t size)
{
    return lock_source(s) ? unlock_source(s, send_one(s, record, size)) : WEFT_ERROR;
}

int weft_source_send_many(
        struct weft_source *s, const struct weft_record *records, size_t count, size_t *sent)
{
    int rc = WEFT_OK;

    *sent = 0;
    if (!lock_source(s)) {
        return WEFT_ERROR;
    }
    for (; *sent < count; ++*sent) {
        rc = send_one(s, records[*sent].data, records[*sent].size);
        if (rc != WEFT_OK) {
            break;
        }
    }
    return unlock_source(s, rc);
}

static inline int send_item(struct weft_source *s, const struct item *item)
{
    return lock_source(s) ? unlock_source(s, put_item(s, item)) : WEFT_ERROR;
}

int weft_source_send_keyed(
        struct weft_source *s, const void *record, size_t size, size_t key_at, size_t key_size)
{
    struct bytes body = bytes_of(record, size);
    struct item item;

    if (s == NULL) {
        return WEFT_ERROR;
    }
    if (key_at > size || key_size > size - key_at) {
        return reject(s, "the key is not inside its record");
    }
    item = keyed_item(s, body, (struct bytes){body.data + key_at, key_size});
    return send_item(s, &item);
}

int weft_source_send_with_key(
        struct weft_source *s, const void *record, size_t size, const void *key, size_t key_size)
{
    if (s != NULL && s->format != WEFT_HASHED) {
        return reject(s, "weft_source_send_with_key needs a source that was opened with "
                         "weft_source_open_hashed");
    }
    return weft_source_send_hashed(s, record, size, packer_hash(bytes_of(key, key_size)));
}

int weft_source_send_hashed(struct weft_source *s, const void *record, size_t size, uint64_t hash)
{
    return send_item(s,
            &(struct item){.format = WEFT_HASHED, .body = bytes_of(record, size), .number = hash});
}

int weft_source_send_laminar(
        struct weft_source *s, const void *record, size_t size, uint64_t peer, uint32_t vnode)
{
    return send_item(s, &(struct item){.format = WEFT_LAMINAR,
                                .body = bytes_of(record, size),
                                .number = peer,
                                .vnode = vnode});
}

int weft_source_committed(struct weft_source *s, uint64_t *records)
{
    int rc = lock_source(s) ? unlock_source(s, wait_for_name(s)) : WEFT_ERROR;

    *records = rc == WEFT_OK ? s->committed : 0;
    return rc;
}

int weft_source_position(struct weft_source *s, struct weft_record *position, uint64_t *skip)
{
    uint64_t committed;
    int rc = weft_source_committed(s, &committed);

    *position = (struct weft_record){"", 0};
    *skip = 0;
    if (rc == WEFT_OK) {
        position->data = (const char *)s->stored.data;
        position->size = s->stored.size;
        *skip = records_to_skip(s);
    }
    return rc;
}

int weft_source_set_position(struct weft_source *s, const void *position, size_t size)
{
    return lock_source(s) ? unlock_source(s, set_position(s, bytes_of(position, size)))
                          : WEFT_ERROR;
}

void source_hurry(struct weft_source *s, bool is_hurried)
{
    if (lock_source(s)) {
        s->is_hurried = is_hurried;
        (void)unlock_source(s, WEFT_OK);
    }
}

void source_put_position(struct weft_source *s, struct bytes position)
{
    if (lock_source(s)) {
        put_position(s, position);
        (void)unlock_source(s, WEFT_OK);
    }
}

int weft_source_has_ended(const struct weft_source *s)
{
    return s != NULL && s->has_ended;
}

void weft_source_set_header(struct weft_source *s, const void *header, size_t size)
{
    if (size > SHUFFLE_HEADER_MAX || !lock_source(s)) {
        return;
    }
    if (s->has_grant) { /* Older nodes would close the connection. */
        close_frame(s);
        client_queue_frame(
                &s->stream.client, SHUFFLE_TAG_HEADER, bytes_of(header, size), bytes_of(NULL, 0));
    }
    (void)unlock_source(s, WEFT_OK);
}

int weft_source_flush(struct weft_source *s)
{
    return lock_source(s) ? unlock_source(s, flush(s)) : WEFT_ERROR;
}

int weft_source_wait_for_commit(struct weft_source *s)
{
    return lock_source(s) ? unlock_source(s, wait_for_commit(s)) : WEFT_ERROR;
}

int weft_source_share(struct weft_source *s)
{
    if (s == NULL || stream_check_process(&s->stream) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (s->sharing.mutex != NULL) {
        return WEFT_OK;
    }
    if (!linger_start(&s->linger)) {
        return reject(s, "cannot share the source, because no thread can be started");
    }
    if (!sharing_init(&s->sharing, &s->linger.mutex)) {
        return error_set(
                &s->stream.error, WEFT_ERROR, "cannot share the source: %s", strerror(errno));
    }
    return WEFT_OK;
}

void weft_source_copy_error(struct weft_source *s, char *text, size_t size)
{
    bool is_locked = lock_source(s);

    (void)snprintf(text, size, "%s", weft_source_error(s));
    if (is_locked) {
        (void)unlock_source(s, WEFT_OK);
    }
}

int weft_source_finish(struct weft_source *s)
{
    return lock_source(s) ? unlock_source(s, finish_source(s)) : WEFT_ERROR;
}

void weft_source_fail(struct weft_source *s, const char *reason)
{
    if (lock_source(s)) {
        queue_failure(s, reason);
        (void)unlock_source(s, WEFT_OK);
    }
}

int weft_source_advance(struct weft_source *s)
{
    if (!lock_source(s)) {
        return WEFT_ERROR;
    }
    /* While another thread is polling the socket, only that thread may receive. */
    return unlock_source(
            s, sharing_wake_leader(&s->sharing) ? stream_result(&s->stream) : advance(s));
}

/* The next two functions take no lock, because a source in an event loop has no thread. */
struct weft_poll weft_source_poll(const struct weft_source *s)
{
    return s == NULL ? (struct weft_poll){.fd = -1} : poll_events(s);
}

int weft_source_is_ready(const struct weft_source *s)
{
    return s != NULL && is_ready(s);
}

/* --- life cycle --- */

/* The flush function of `linger`. */
static bool flush_lingering(void *owner)
{
    struct weft_source *s = owner;

    if (stream_result(&s->stream) == WEFT_OK) {
        close_frame(s);
        client_flush(&s->stream.client);
    }
    return stream_result(&s->stream) != WEFT_OK || client_queued_bytes(&s->stream.client) == 0;
}

static struct weft_source *open_source(const char *path, int fd, const char *stage, uint32_t sinks,
        enum weft_format format, const char *name)
{
    struct weft_source *s = calloc(1, sizeof(*s));

    if (s != NULL) {
        s->linger = (struct linger){.flush = flush_lingering, .owner = s};
        s->format = format;
        s->has_name = name != NULL && name[0] != '\0';
        s->awaits_answer = name != NULL;
        source_status_init(&s->status, stage, name);
        if (fd < 0) {
            source_status_enable(&s->status, path);
        }
        stream_open(&s->stream, path, fd, stage,
                &(struct shuffle_wire_attach){.role = SHUFFLE_ROLE_SOURCE,
                        .format = (uint8_t)format,
                        .want = sinks,
                        .name = bytes_text(name == NULL ? "" : name)});
    } else if (fd >= 0) {
        client_close(&(struct client){.fd = fd});
    }
    return s;
}

struct weft_source *weft_source_open(const char *path, const char *stage, uint32_t sinks)
{
    return open_source(path, -1, stage, sinks, WEFT_KEYED, NULL);
}

struct weft_source *weft_source_open_named(
        const char *path, const char *stage, uint32_t sinks, const char *name)
{
    return open_source(path, -1, stage, sinks, WEFT_KEYED, name);
}

struct weft_source *weft_source_open_hashed(
        const char *path, const char *stage, uint32_t sinks, const char *name)
{
    return open_source(path, -1, stage, sinks, WEFT_HASHED, name);
}

struct weft_source *weft_source_open_as(
        const char *path, const char *stage, uint32_t sinks, enum weft_format format)
{
    return open_source(path, -1, stage, sinks, format, NULL);
}

struct weft_source *weft_source_attach(
        int fd, const char *stage, uint32_t sinks, enum weft_format format)
{
    return open_source(NULL, fd, stage, sinks, format, NULL);
}

struct weft_source *weft_source_attach_named(
        int fd, const char *stage, uint32_t sinks, enum weft_format format, const char *name)
{
    return open_source(NULL, fd, stage, sinks, format, name);
}

struct source_status *source_status_of(struct weft_source *s)
{
    return s == NULL ? NULL : &s->status;
}

/* A program that closes a working source has stopped it on purpose. A source that the node has
 * refused never took part in its stage, so its error is not a fault of the stage. */
static void report_end(struct weft_source *s)
{
    if (s->stream.state != STREAM_FAILED) {
        source_status_end(&s->status, NULL);
    } else if (s->has_grant || s->packer.records > 0) {
        source_status_end(&s->status, s->stream.error.text);
    }
}

void weft_source_close(struct weft_source *s)
{
    if (s != NULL) {
        bool is_inherited = stream_check_process(&s->stream) != WEFT_OK;

        if (!is_inherited) {
            linger_close(&s->linger);
            report_end(s);
        }
        sharing_close(&s->sharing, is_inherited);
        stream_disconnect(&s->stream.client, s->stream.process);
        free(s);
    }
}
