/* Decodes the frames that a source receives, for its state machine and its event function. */
#include "clients/c/sources_sinks/source_internal_posix.h"

/* Once the program has failed the source, `waiting` holds its reason and must not be
 * overwritten. */
static void on_source_state(struct weft_source *s, const union stream_frame *f)
{
    struct stream *st = &s->stream;

    if (s->state.input == SOURCE_INPUT_FAILING) {
        return;
    }
    if (st->state != STREAM_ATTACHING || f->state.code != SHUFFLE_STATE_ATTACHED) {
        stream_on_frame(st, SHUFFLE_TAG_STATE, f);
        return;
    }
    source_state_on_start(&s->state);
    stream_set_running(st, "the sinks have not accepted the records yet");
    (void)stream_notify(st, &(struct weft_event){.type = WEFT_STARTED}, f->state.text);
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

static void on_grant(struct weft_source *s, const struct shuffle_wire_grant *grant)
{
    struct shuffle_wire_grant answer;

    if (source_state_on_grant(&s->state, grant, &answer)) {
        stream_queue(&s->stream, SHUFFLE_TAG_GRANT, &answer);
        client_flush(&s->stream.client);
    }
    source_status_running(&s->status);
}

static void on_frame(struct weft_source *s, uint8_t tag, const union stream_frame *f)
{
    struct stream *st = &s->stream;

    switch (tag) {
    case SHUFFLE_TAG_STATE:
        on_source_state(s, f);
        break;
    case SHUFFLE_TAG_RESULT:
        if (f->result.id == 0) {
            (void)stream_notify(st, &(struct weft_event){.type = WEFT_REPORT}, f->result.json);
        }
        break;
    case SHUFFLE_TAG_POSITION:
        source_state_on_position(&s->state, &f->position);
        break;
    case SHUFFLE_TAG_GRANT:
        on_grant(s, &f->grant);
        break;
    case SHUFFLE_TAG_MARK:
        marks_add(&st->marks, &f->mark);
        (void)stream_notify_mark(st, &f->mark);
        break;
    case SHUFFLE_TAG_OUTCOME:
        source_state_on_outcome(&s->state, &f->outcome, &st->marks);
        stream_on_frame(st, tag, f);
        break;
    case SHUFFLE_TAG_DONE:
        on_end(s, f->done.taken, NULL);
        break;
    case SHUFFLE_TAG_FAIL:
        on_end(s, f->fail.taken, &f->fail.text);
        break;
    default:
        stream_on_frame(st, tag, f);
        break;
    }
}

/* Reads once. Returns true if a frame has arrived. */
static bool receive_frames(struct weft_source *s)
{
    struct stream *st = &s->stream;
    struct error err;
    struct frame frame;
    union stream_frame decoded;
    bool has_frame = false;
    int rc = client_receive(&st->client, &err);

    while (rc == 0 && stream_result(st) == WEFT_OK &&
            (rc = client_next_frame(&st->client, &frame, &err)) == 1) {
        if (stream_decode(&frame, &decoded)) {
            on_frame(s, frame.tag, &decoded);
        }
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
