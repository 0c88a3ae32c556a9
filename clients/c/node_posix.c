/* The request functions of weft.h. Each request uses its own connection. */
#include "clients/c/weft.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/text/json_walk.h"
#include "clients/c/packer.h"
#include "clients/c/stream_posix.h"
#include "node/api/fields.h"

enum {
    CONNECT_PAUSE_MS = 20, /* The pause between two attempts to connect. */
};

struct weft_node {
    char *path; /* The path of the node's socket, or NULL for the default. */
    int timeout_ms;
    struct client client; /* The connection of the latest request. */
    pid_t process; /* the process that started the request */
    bool is_endless; /* The request has many answers, each in a single frame. */
    bool is_answered; /* The last answer has arrived. */
    struct error error;
    char *text; /* the latest answer */
    struct json_walk keys; /* the KV entries in `text` that have not been returned yet */
    char *key_text; /* the latest key and value, decoded */
};

/* --- life cycle --- */

struct weft_node *weft_node_open(const char *path)
{
    struct weft_node *n = calloc(1, sizeof(*n));

    if (n == NULL) {
        return NULL;
    }
    n->timeout_ms = -1;
    n->client.fd = -1;
    n->is_answered = true;
    if (path != NULL) {
        n->path = strdup(path);
        if (n->path == NULL) {
            free(n);
            return NULL;
        }
    }
    return n;
}

void weft_node_close(struct weft_node *n)
{
    if (n != NULL) {
        stream_disconnect(&n->client, n->process);
        free(n->path);
        free(n->text);
        free(n->key_text);
        free(n);
    }
}

const char *weft_node_error(const struct weft_node *n)
{
    return n == NULL ? CLIENT_NO_MEMORY : n->error.text;
}

void weft_node_set_timeout(struct weft_node *n, int timeout_ms)
{
    if (n != NULL) {
        n->timeout_ms = timeout_ms;
    }
}

/* --- requests and answers --- */

static int fail_request(struct weft_node *n, const char *reason)
{
    return error_set(&n->error, WEFT_ERROR, "%s", reason);
}

/* Closes the previous request, and prepares for a new one. */
static int prepare_request(struct weft_node *n, bool is_endless)
{
    stream_disconnect(&n->client, n->process);
    n->process = getpid();
    n->is_endless = is_endless;
    n->is_answered = false;
    n->keys = (struct json_walk){.failed = false};
    if (stream_connect(&n->client, n->path, &n->error) != 0) {
        n->is_answered = true;
        return WEFT_ERROR;
    }
    return WEFT_OK;
}

int weft_node_begin(struct weft_node *n, const char *request, int is_endless)
{
    if (n != NULL && request == NULL) {
        return fail_request(n, "the request must be a JSON text, not NULL");
    }
    if (n == NULL || prepare_request(n, is_endless != 0) != WEFT_OK) {
        return WEFT_ERROR;
    }
    client_call_json(&n->client, bytes_text(request));
    return WEFT_OK;
}

static int begin_request(struct weft_node *n, const struct request *request, bool is_endless)
{
    if (n == NULL || prepare_request(n, is_endless) != WEFT_OK) {
        return WEFT_ERROR;
    }
    client_call(&n->client, request);
    return WEFT_OK;
}

struct weft_poll weft_node_poll(const struct weft_node *n)
{
    if (n == NULL || n->is_answered) {
        return (struct weft_poll){.fd = -1};
    }
    return (struct weft_poll){
            .fd = n->client.fd,
            .events = client_queued_bytes(&n->client) > 0 ? POLLIN | POLLOUT : POLLIN,
    };
}

/* Stores the answer, or its error message if the node has rejected the request. */
static int store_answer(struct weft_node *n, const struct client_answer *answer)
{
    struct bytes error = fields_find(answer->json, "error");
    struct writer w = writer_of(n->error.text, sizeof(n->error.text) - 1);
    char *text;

    if (answer->exit != 0 && error.size > 0) {
        n->is_answered = true;
        (void)json_walk_text(error, &w); /* truncates a long message */
        n->error.text[w.size] = '\0';
        return WEFT_ERROR;
    }
    text = realloc(n->text, answer->json.size + 1);
    if (text == NULL) {
        return fail_request(n, CLIENT_NO_MEMORY);
    }
    (void)snprintf(text, answer->json.size + 1, "%.*s", (int)answer->json.size,
            (const char *)answer->json.data);
    n->text = text;
    n->is_answered = !n->is_endless;
    return WEFT_OK;
}

int weft_node_answer(struct weft_node *n, const char **json)
{
    struct client_answer answer;
    uint64_t deadline_ms;
    int rc;

    if (n == NULL || n->is_answered) {
        return n == NULL ? WEFT_ERROR : WEFT_END;
    }
    deadline_ms = stream_deadline_ms(n->timeout_ms);
    rc = n->is_endless ? client_wait_answer(&n->client, deadline_ms, &answer, &n->error)
                       : client_wait_full_answer(&n->client, deadline_ms, &answer, &n->error);
    if (rc == CLIENT_TIMED_OUT) {
        (void)fail_request(n, "the node did not answer in time");
        return WEFT_AGAIN;
    }
    if (rc != 0) {
        n->is_answered = true;
        return WEFT_ERROR;
    }
    rc = store_answer(n, &answer);
    if (rc == WEFT_OK) {
        *json = n->text;
    }
    return rc;
}

static int perform_request(struct weft_node *n, const struct request *request)
{
    const char *json;
    int rc = begin_request(n, request, false);

    return rc == WEFT_OK ? weft_node_answer(n, &json) : rc;
}

int weft_node_wait(struct weft_node *n)
{
    const struct request request = {.command = REQUEST_HEALTH};
    uint64_t deadline_ms = stream_deadline_ms(n == NULL ? 0 : n->timeout_ms);
    struct client client;
    int rc;

    if (n == NULL) {
        return WEFT_ERROR;
    }
    while ((rc = stream_connect(&client, n->path, &n->error)) != 0) {
        if (rc != ERR_NOT_FOUND && rc != ERR_FULL) {
            return WEFT_ERROR;
        }
        if (client_remaining_ms(deadline_ms) == 0) {
            return WEFT_AGAIN;
        }
        (void)poll(NULL, 0, CONNECT_PAUSE_MS);
    }
    client_close(&client);
    return perform_request(n, &request);
}

/* --- requests with one answer --- */

static const char *answer_of(struct weft_node *n, int rc)
{
    const char *json = NULL;

    return rc == WEFT_OK && weft_node_answer(n, &json) == WEFT_OK ? json : NULL;
}

const char *weft_node_call(struct weft_node *n, const char *request)
{
    return answer_of(n, weft_node_begin(n, request, 0));
}

const char *weft_node_members(struct weft_node *n, uint32_t wait)
{
    const struct request request = {.command = REQUEST_MEMBERS, .wait = wait};

    return answer_of(n, begin_request(n, &request, false));
}

const char *weft_node_checkpoint(struct weft_node *n)
{
    const struct request request = {.command = REQUEST_BARRIER};

    return answer_of(n, begin_request(n, &request, false));
}

/* Returns 0 for a field that is null. */
static uint32_t small_number(struct bytes object, const char *name)
{
    uint64_t number;

    return bytes_to_u64(fields_find(object, name), &number) ? (uint32_t)number : 0;
}

int weft_node_owner(struct weft_node *n, const char *stage, const void *key, size_t key_size,
        struct weft_owner *owner)
{
    const struct request request = {.command = REQUEST_OWNER,
            .stage = bytes_text(stage == NULL ? "" : stage),
            .hash = packer_hash(bytes_of(key, key_size))};
    int rc = perform_request(n, &request);

    if (rc == WEFT_OK) {
        struct bytes json = bytes_text(n->text);

        *owner = (struct weft_owner){.partition = small_number(json, "partition"),
                .partitions = small_number(json, "partitions")};
        (void)fields_digits(json, "node", &owner->node);
    }
    return rc;
}

/* Returns false, with a message, if the text is not UTF-8, because encoding it as JSON would change
 * it. */
static bool check_utf8(struct weft_node *n, const char *text)
{
    if (n != NULL && (text == NULL || !bytes_is_utf8(bytes_text(text)))) {
        (void)fail_request(n, "the names and values of KV entries must be valid UTF-8");
        return false;
    }
    return n != NULL;
}

int weft_node_set(struct weft_node *n, const char *key, const char *value)
{
    return check_utf8(n, key) && check_utf8(n, value)
                   ? perform_request(n, &(struct request){.command = REQUEST_KV_SET,
                                                .key = bytes_text(key),
                                                .value = bytes_text(value)})
                   : WEFT_ERROR;
}

int weft_node_delete(struct weft_node *n, const char *key)
{
    return check_utf8(n, key) ? perform_request(n, &(struct request){.command = REQUEST_KV_DEL,
                                                           .key = bytes_text(key)})
                              : WEFT_ERROR;
}

/* --- keys --- */

int weft_node_list(struct weft_node *n, const char *prefix)
{
    if (!check_utf8(n, prefix)) {
        return WEFT_ERROR;
    }
    return begin_request(n,
            &(struct request){.command = REQUEST_KV_LS, .prefix = bytes_text(prefix), .all = true},
            false);
}

int weft_node_watch(struct weft_node *n, const char *prefix)
{
    if (!check_utf8(n, prefix)) {
        return WEFT_ERROR;
    }
    return begin_request(
            n, &(struct request){.command = REQUEST_KV_WATCH, .prefix = bytes_text(prefix)}, true);
}

/* Appends a decoded JSON string to `w` and returns it. Returns NULL for JSON's null. */
static const char *decode_text(struct writer *w, struct bytes value)
{
    const char *text = (const char *)w->data + w->size;

    if (!json_walk_text(value, w)) {
        return NULL;
    }
    writer_u8(w, '\0');
    return text;
}

/* Decodes one KV entry. The JSON's size is enough memory, because decoding never lengthens a
 * string. */
static int decode_key(struct weft_node *n, struct bytes object, struct weft_key *key)
{
    char *memory = realloc(n->key_text, object.size + 2);
    struct writer w = writer_of(memory, object.size + 2);

    if (memory == NULL) {
        return fail_request(n, CLIENT_NO_MEMORY);
    }
    n->key_text = memory;
    key->node = 0;
    key->version = 0;
    (void)fields_digits(object, "node", &key->node);
    (void)fields_digits(object, "version", &key->version);
    key->key = decode_text(&w, fields_find(object, "key"));
    key->value = decode_text(&w, fields_find(object, "value"));
    return key->key == NULL ? fail_request(n, "cannot parse the node's answer") : WEFT_OK;
}

/* A list returns all entries in one array, whereas a watch returns one entry per answer. */
int weft_node_next_key(struct weft_node *n, struct weft_key *key)
{
    struct bytes object;
    const char *json;
    int rc;

    if (n == NULL) {
        return WEFT_ERROR;
    }
    while (!json_walk_next(&n->keys, NULL, &object)) {
        rc = weft_node_answer(n, &json);
        if (rc != WEFT_OK) {
            return rc;
        }
        if (!json_walk_enter(bytes_text(json), '[', &n->keys)) {
            n->keys = (struct json_walk){.failed = false};
            return decode_key(n, bytes_text(json), key);
        }
    }
    return decode_key(n, object, key);
}

int weft_node_get(struct weft_node *n, const char *key, uint64_t owner, struct weft_key *result)
{
    int rc = !check_utf8(n, key) ? WEFT_ERROR
                                 : begin_request(n,
                                           &(struct request){.command = REQUEST_KV_LS,
                                                   .prefix = bytes_text(key),
                                                   .node = owner},
                                           false);

    while (rc == WEFT_OK && (rc = weft_node_next_key(n, result)) == WEFT_OK &&
            strcmp(result->key, key) != 0) {
    }
    return rc;
}
