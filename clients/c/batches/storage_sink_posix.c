#include "clients/c/batches/storage_sink_posix.h"

#include "base/files/descriptor_posix.h"
#include "base/text/json_walk.h"
#include "clients/c/stream_posix.h"
#include "shuffle/wire/record.h"

enum {
    ANSWER_MS = 2000, /* The timeout for the node's answers, and for sending the last frames. */
    ROOM_MS = 100, /* The pause between two checks of a full storage. */
    TURN_BYTES = 1 << 20, /* The storage may settle and stop the sink after this many bytes. */
};

static int call_if_set(int (*function)(void *context), void *context)
{
    return function == NULL ? 0 : function(context);
}

static int wait_for_sink(struct storage_sink *s, int timeout_ms)
{
    return s->storage.wait(s->context, weft_sink_poll(s->sink), timeout_ms);
}

/* --- detaching --- */

static int detach_sink(struct storage_sink *s)
{
    if (s->node_fd < 0) {
        return 0;
    }
    weft_sink_close(s->sink);
    s->sink = NULL;
    s->node_fd = -1;
    return call_if_set(s->on_detach, s->context);
}

/* Reads the number of ended sources from the node's answer to the status request. The next sink
 * must not wait for those sources. */
static void count_ended(struct storage_sink *s)
{
    uint32_t sources = s->options.sources;
    struct client_answer answer;
    uint64_t ended;

    if (sources > 0 && s->status.fd >= 0 &&
            committer_await(s->committer, &s->status, ANSWER_MS, &answer) &&
            json_walk_digits(answer.json, "ended", &ended)) {
        s->options.attach.ended = MIN(ended, sources - 1);
    }
}

/* Stays detached until the storage has room. If the node restarts, the status is sent again. */
static int wait_for_room(struct storage_sink *s, const char *reason)
{
    const char *socket = s->committer->socket;
    int timeout_ms = ROOM_MS;
    int rc;

    status_report(&s->status, socket, s->options.stage, reason);
    count_ended(s);
    rc = detach_sink(s);
    while (rc == 0 && (rc = s->storage.settle(s->context, &timeout_ms)) == 0 &&
            (reason = s->storage.explain_full(s->context)) != NULL) {
        if (s->status.fd < 0 || client_receive(&s->status, NULL) != 0 || s->status.ended) {
            status_report(&s->status, socket, s->options.stage, reason);
        }
        rc = wait_for_sink(s, timeout_ms >= 0 && timeout_ms < ROOM_MS ? timeout_ms : ROOM_MS);
        timeout_ms = ROOM_MS;
    }
    return rc;
}

/* Handles a failed sink: the storage has interrupted it, or the node has left it out, has exited or
 * has refused it. */
static int on_lost(struct storage_sink *s)
{
    struct lifecycle *l = &s->committer->lifecycle;
    enum lifecycle_loss loss = s->result == 0 ? sink_loss(s->sink) : LIFECYCLE_DETACHED;
    const char *reason;

    if (s->result != 0 && s->result != WEFT_AGAIN) {
        return s->result;
    }
    /* The partition check has already chosen the next step if it disconnected the sink. */
    if (l->step == LIFECYCLE_ATTACH) {
        lifecycle_lost(l, client_now_ms(), loss, weft_sink_error(s->sink));
        s->is_rejected = loss == LIFECYCLE_REJECTED;
    }
    reason = s->result == WEFT_AGAIN ? s->storage.explain_full(s->context) : NULL;
    return reason == NULL ? 0 : wait_for_room(s, reason);
}

/* Handles the end of the input, at which point the node has committed all records. A node also ends
 * the input when it shuts down and other nodes take over its keys. A sink whose input never ends
 * then waits for the node to return. */
static int on_end(struct storage_sink *s)
{
    uint64_t deadline_ms = client_now_ms() + ANSWER_MS;
    int rc;

    if (s->committer->committed_records < s->records) {
        return error_set(s->error, ERR_INVALID,
                "the node ended the input before the last records were committed");
    }
    rc = call_if_set(s->on_end, s->context);
    while (rc == 0 && (weft_sink_flush(s->sink), weft_sink_poll(s->sink).fd >= 0) &&
            client_remaining_ms(deadline_ms) > 0) {
        rc = wait_for_sink(s, client_remaining_ms(deadline_ms));
    }
    lifecycle_input_ended(&s->committer->lifecycle, client_now_ms(), weft_sink_lost(s->sink) > 0);
    return rc;
}

/* --- receiving --- */

static int on_sink_event(void *context, const struct weft_event *received)
{
    struct storage_sink *s = context;
    struct weft_event event = *received;

    lifecycle_accepted(&s->committer->lifecycle);
    committer_count_records(s->committer, &event);
    if (event.type == WEFT_WAITING) {
        event.records = sink_needs_operator(s->sink);
    } else if (s->committer->lifecycle.options.partition.count == 0) {
        status_reporter_start(s->committer->reporter);
    }
    if (s->result == 0) {
        s->result = s->storage.on_event(s->context, &event);
    }
    return s->result;
}

static int write_frame(struct storage_sink *s, struct bytes frame)
{
    size_t count;
    int rc;

    if (!shuffle_records_count(frame, SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX, &count)) {
        return error_set(s->error, ERR_INVALID, "the node sent a truncated record");
    }
    rc = s->storage.write(s->context, frame.data, frame.size);
    if (rc == 0) {
        s->records += count;
        s->bytes += frame.size;
        atomic_fetch_add(&s->received, count);
        weft_sink_acknowledge(s->sink, s->records, s->bytes);
    }
    return rc;
}

/* Writes the available records. Returns WEFT_OK if there may be more of them, and otherwise the
 * same as weft_sink_take. */
static int take_records(struct storage_sink *s)
{
    uint64_t limit = s->bytes + TURN_BYTES;
    const void *records;
    size_t size;
    int rc = WEFT_OK;

    while (s->bytes < limit && (rc = weft_sink_take(s->sink, &records, &size)) == WEFT_OK) {
        if (s->result == 0) {
            s->result = write_frame(s, bytes_of(records, size));
        }
        if (s->result != 0) {
            return WEFT_ERROR;
        }
    }
    return rc;
}

static int receive(struct storage_sink *s)
{
    int rc = 0;

    while (rc == 0) {
        int taken = take_records(s);
        int timeout_ms = -1;

        if (taken == WEFT_END) {
            return on_end(s);
        }
        if (taken == WEFT_ERROR) {
            return on_lost(s);
        }
        rc = s->storage.settle(s->context, &timeout_ms);
        if (rc == 0) {
            weft_sink_flush(s->sink);
            rc = wait_for_sink(s, taken == WEFT_OK ? 0 : timeout_ms);
        }
    }
    return rc;
}

/* --- the driver of the life cycle --- */

int storage_sink_connect(struct storage_sink *s, struct client *client)
{
    struct committer *c = s->committer;
    struct error err;
    int rc = stream_connect(client, c->socket, &err);

    if (rc == ERR_NOT_FOUND || rc == ERR_FULL) {
        lifecycle_node_absent(&c->lifecycle, client_now_ms(), err.text);
    } else if (rc != 0) {
        lifecycle_refused(&c->lifecycle, client_now_ms(), err.text);
    }
    return rc;
}

static int ask_node(void *context)
{
    struct storage_sink *s = context;
    struct client *client = &s->committer->connection;
    struct lifecycle *l = &s->committer->lifecycle;
    struct client_answer answer;
    int rc = s->storage.prepare(s->context);

    if (rc != 0 || l->step != LIFECYCLE_ASK_NODE || storage_sink_connect(s, client) != 0) {
        return rc;
    }
    client_call(client, &(struct request){.command = REQUEST_OUTCOME});
    if (!committer_await(s->committer, client, ANSWER_MS, &answer)) {
        lifecycle_refused(l, client_now_ms(), "the node is not responding");
    } else if (!committer_accept_node(s->committer, &answer)) {
        lifecycle_refused(l, client_now_ms(), "the node does not report its latest epoch");
    }
    return 0;
}

/* Only a storage that keeps runs reports the result of this step itself. */
static int begin_run(void *context)
{
    struct storage_sink *s = context;
    struct lifecycle *l = &s->committer->lifecycle;
    struct weft_destination destination = {.id = 0};
    int rc = s->storage.begin(s->context, &destination);

    s->options.attach.destination = destination.id;
    s->options.attach.location = destination.location;
    if (rc == 0 && l->step == LIFECYCLE_BEGIN_RUN) {
        lifecycle_run_begun(l, client_now_ms(), LIFECYCLE_RUN_OPEN);
    }
    return rc;
}

/* Attaches a sink, and writes its records until it is lost or the input has ended. */
static int attach_sink(void *context)
{
    struct storage_sink *s = context;
    struct client client;
    int rc = call_if_set(s->on_attach, s->context);

    if (rc != 0 || storage_sink_connect(s, &client) != 0) {
        return rc;
    }
    s->result = 0;
    s->records = 0;
    s->bytes = 0;
    s->node_fd = client_release(&client);
    s->sink = sink_open_worker(s->committer, s->node_fd, s->options);
    weft_sink_set_timeout(s->sink, 0);
    weft_sink_on_event(s->sink, on_sink_event, s);
    rc = s->sink == NULL ? error_set(s->error, ERR_FULL, CLIENT_NO_MEMORY) : receive(s);
    status_close(&s->status);
    (void)detach_sink(s);
    return rc;
}

void storage_sink_init(struct storage_sink *s)
{
    s->node_fd = -1;
    s->status.fd = -1;
    s->committer->storage = &s->storage;
    s->committer->storage_context = s->context;
}

int storage_sink_run(struct storage_sink *s)
{
    static const struct committer_driver driver = {ask_node, begin_run, attach_sink};

    return committer_run(s->committer, &driver, s, s->error);
}

void storage_sink_leave_to_parent(struct storage_sink *s)
{
    descriptor_close(&s->node_fd);
    descriptor_close(&s->status.fd);
    descriptor_close(&s->committer->connection.fd);
    descriptor_close(&s->committer->request.fd);
    descriptor_close(&s->committer->reporter->node.fd);
}
