/* Decodes the frames that a source receives, for its state machine and its event function. */
#include "clients/c/sources_sinks/source_internal_posix.h"

/* Once the program has failed the source, `waiting` holds its reason and must not be
 * overwritten. */
static void on_source_state(struct weft_source *s, struct bytes payload)
{
    struct stream *st = &s->stream;
    struct shuffle_wire_state state;

    if (s->state.input == SOURCE_INPUT_FAILING) {
        return;
    }
    if (st->state != STREAM_ATTACHING || !shuffle_wire_decode(SHUFFLE_TAG_STATE, payload, &state) ||
            state.code != SHUFFLE_STATE_ATTACHED) {
        stream_on_state(st, payload);
        return;
    }
    source_state_on_start(&s->state);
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

static void on_source_outcome(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_outcome outcome;

    if (shuffle_wire_decode(SHUFFLE_TAG_OUTCOME, payload, &outcome)) {
        source_state_on_outcome(&s->state, &outcome, &s->stream.marks);
    }
    stream_on_outcome(&s->stream, payload);
}

/* Handles the node's last frame. */
static void on_end(struct weft_source *s, uint64_t acked, const struct bytes *reason)
{
    struct stream *st = &s->stream;
    struct error err;
    int rc = source_state_on_end(&s->state, s->packer.records, acked, reason, &err);

    if (!stream_notify(st, &(struct weft_event){.type = WEFT_CONFIRMED, .records = acked},
                bytes_of(NULL, 0))) {
        return;
    }
    if (rc != 0) {
        (void)stream_fail(st, "%s", err.text);
        return;
    }
    st->state = STREAM_ENDED;
}

static void on_position(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_position position;

    if (shuffle_wire_decode(SHUFFLE_TAG_POSITION, payload, &position)) {
        source_state_on_position(&s->state, &position);
    }
}

static void on_grant(struct weft_source *s, struct bytes payload)
{
    struct shuffle_wire_grant grant;
    struct shuffle_wire_grant answer;

    if (!shuffle_wire_decode(SHUFFLE_TAG_GRANT, payload, &grant)) {
        return;
    }
    if (source_state_on_grant(&s->state, &grant, &answer)) {
        stream_queue(&s->stream, SHUFFLE_TAG_GRANT, &answer);
        client_flush(&s->stream.client);
    }
    source_status_running(&s->status);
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

/* Reads once. Returns true if a frame has arrived. */
static bool receive_frames(struct weft_source *s)
{
    struct stream *st = &s->stream;
    struct error err;
    struct frame frame;
    bool has_frame = false;
    int rc = client_receive(&st->client, &err);

    while (rc == 0 && stream_result(st) == WEFT_OK &&
            (rc = client_next_frame(&st->client, &frame, &err)) == 1) {
        on_frame(s, &frame);
        has_frame = true;
        rc = 0;
    }
    if (rc >= 0 && st->client.ended && stream_result(st) == WEFT_OK) {
        rc = source_state_on_disconnect(&s->state, s->packer.records, &err);
    }
    if (rc < 0) {
        (void)stream_fail(st, "%s", err.text);
    }
    return has_frame;
}

/* The second read notices the end of a connection before the program sends further records. */
void source_receive(struct weft_source *s)
{
    if (receive_frames(s) && stream_result(&s->stream) == WEFT_OK) {
        (void)receive_frames(s);
    }
}
