#include "node/core/requests/answer.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/text/format.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/answers/report_json.h"

enum {
    PIECE_BYTES = 512 * 1024, /* A long answer is split into frames of this size. */
    ANSWER_BYTES = LOCAL_QUEUE_BYTES / 2, /* The limit on the size of one answer. */
};

/* Sends one RESULT frame. A frame that is not the last uses the memory for long answers, because
 * the number of frames that follow is unknown. */
static void answer_piece(
        struct node *n, uint32_t client, const struct shuffle_wire_result *head, struct bytes json)
{
    uint8_t bytes[SHUFFLE_RESULT_HEAD_BYTES];
    struct writer w = writer_of(bytes, sizeof(bytes));

    shuffle_wire_encode(&w, SHUFFLE_TAG_RESULT, head);
    assert(!w.failed);
    if (head->last && json.size <= LOCAL_SHORT_BYTES) {
        local_push(&n->local, client, SHUFFLE_TAG_RESULT, writer_bytes(&w), json);
    } else {
        local_push_long(&n->local, client, SHUFFLE_TAG_RESULT, writer_bytes(&w), json);
    }
}

/* An answer that is too long for one frame is split. Only its final frame carries the `last`
 * flag. */
void node_answer(
        struct node *n, uint32_t client, uint32_t call, int exit_code, bool last, struct bytes json)
{
    struct shuffle_wire_result head = {.id = call, .exit = (uint8_t)exit_code};

    while (json.size > PIECE_BYTES) {
        answer_piece(n, client, &head, bytes_of(json.data, PIECE_BYTES));
        json = bytes_skip(json, PIECE_BYTES);
    }
    head.last = last;
    answer_piece(n, client, &head, json);
}

void node_answer_report(struct node *n, uint32_t client, uint32_t call, int exit_code, char *report)
{
    if (strlen(report) > ANSWER_BYTES) {
        node_refuse_request(n, client, call, 1,
                "the answer would be %zu bytes, and the limit is %d MiB; request less at a time",
                strlen(report), ANSWER_BYTES >> 20);
    } else {
        node_answer(n, client, call, exit_code, true, bytes_text(report));
    }
    free(report);
}

void node_refuse_request(
        struct node *n, uint32_t client, uint32_t call, int exit_code, const char *format, ...)
{
    struct error err;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(err.text, sizeof(err.text), format, args);
    va_end(args);
    node_answer_report(n, client, call, exit_code, report_error(err.text));
}

static void describe_limit(const struct node *n, uint32_t client, struct error *why)
{
    char limit[FORMAT_TEXT_BYTES];

    if (!local_is_direct(client)) {
        (void)error_set(why, ERR_FULL,
                "this node is at its limit of %s attached programs; stop one first",
                format_count(LOCAL_LONG_LIVED_MAX, limit));
        return;
    }
    (void)error_set(why, ERR_FULL,
            "this node is at its limit of %s sources and sinks; close a stage%s",
            format_count(n->local.direct.max, limit),
            n->local.direct.max < LOCAL_DIRECT_MAX ? ", or raise shuffle.memory_budget" : "");
}

bool node_admit_long_lived(struct node *n, uint32_t client, enum local_wait wait, struct error *why)
{
    bool has_slot = local_has_long_lived_slot(&n->local, client, wait);

    if (!has_slot) {
        describe_limit(n, client, why);
        if (!n->client_limit_logged) {
            node_log(n, LOG_WARN, "%s", why->text);
        }
    }
    n->client_limit_logged = !has_slot;
    return has_slot;
}

bool node_is_waiting(const struct node *n, uint32_t client, enum local_wait wait)
{
    const struct local_client *c = &n->local.clients[client];

    return c->role == LOCAL_CALLER && c->wait == wait;
}

bool node_begin_waiting(struct node *n, uint32_t client, enum local_wait wait, uint32_t call)
{
    struct local_client *c = &n->local.clients[client];
    struct error err;

    if (c->wait != LOCAL_WAIT_NONE) {
        node_refuse_request(n, client, call, 1,
                "this connection is already waiting for another request; use a connection for "
                "each");
        return false;
    }
    if (local_wait_is_long_lived(wait) && !node_admit_long_lived(n, client, wait, &err)) {
        node_refuse_request(n, client, call, 1, "%s", err.text);
        return false;
    }
    c->wait = wait;
    c->wait_call = call;
    return true;
}

void node_send_update(struct node *n, uint32_t client, char *report)
{
    node_answer(n, client, n->local.clients[client].wait_call, 0, false, bytes_text(report));
    free(report);
}

void node_end_waiting(struct node *n, uint32_t client, int exit_code, char *report)
{
    struct local_client *c = &n->local.clients[client];

    c->wait = LOCAL_WAIT_NONE;
    node_answer_report(n, client, c->wait_call, exit_code, report);
}

const struct gossip_member *node_requested_member(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *m =
            r->node == 0 || r->node == n->options.id ? n->gossip.self : node_member(n, r->node);

    if (m == NULL) {
        node_refuse_request(n, client, call, 1,
                "node %" PRIu64 " is not a known member; see weft members", r->node);
    }
    return m;
}

bool node_check_requested_stage(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (shuffle_wire_is_stage(r->stage)) {
        return true;
    }
    node_refuse_request(n, client, call, 2,
            "the name of a stage must be 1 to 64 letters, digits, dots, dashes or underscores");
    return false;
}
