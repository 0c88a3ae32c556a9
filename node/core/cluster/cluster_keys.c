#include "node/core/cluster/cluster_keys.h"

#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/wire/wire.h"

#define FIXED "fixed"

enum {
    KEYS_TEXT_BYTES = KEYRING_MAX * KEYRING_ID_TEXT_BYTES + sizeof(FIXED),
    ORDER_TEXT_BYTES = 8 + KEYRING_KEY_TEXT_BYTES,
    RETRY_MS = 1000,
    SILENT_MS = 3000,
    REPORT_MS = 10000,
    ABANDONED_MS = 3000, /* An order that has not been repeated for this long is abandoned. */
};

static const char *const verbs[] = {
        [REQUEST_KEYS_ADD] = "add",
        [REQUEST_KEYS_USE] = "use",
        [REQUEST_KEYS_REMOVE] = "remove",
};

int node_keys_init(struct node *n, struct error *err)
{
    const struct keyring *given = n->options.keys;
    int code;

    if (given == NULL || given->count == 0) {
        return 0;
    }
    code = keyring_init(&n->keys, bytes_text(n->options.cluster), err);
    for (size_t i = 0; i < given->count && code == 0; i++) {
        code = keyring_add(&n->keys, given->keys[i].secret, err);
    }
    gossip_sealing_init(&n->sealing, &n->keys);
    return code;
}

void node_keys_close(struct node *n)
{
    gossip_sealing_close(&n->sealing);
    keyring_close(&n->keys);
}

/* --- what the nodes hold --- */

void node_publish_keys(struct node *n)
{
    char text[KEYS_TEXT_BYTES] = "";
    char id[KEYRING_ID_TEXT_BYTES];

    if (n->keys.count == 0) {
        return;
    }
    for (size_t i = 0; i < n->keys.count; i++) {
        format_append(text, sizeof(text), "%s%s", i == 0 ? "" : " ",
                keyring_id_text(n->keys.keys[i].id, id));
    }
    if (!n->options.checkpoint.has_disk) {
        format_append(text, sizeof(text), " %s", FIXED);
    }
    node_publish(n, NODE_CLUSTER_KEYS_KEY, text);
}

static struct bytes take_word(struct bytes *text)
{
    const uint8_t *space = text->size == 0 ? NULL : memchr(text->data, ' ', text->size);
    size_t size = space == NULL ? text->size : (size_t)(space - text->data);
    struct bytes word = bytes_of(text->data, size);

    *text = bytes_skip(*text, space == NULL ? size : size + 1);
    return word;
}

enum node_key_relation node_key_relation(const struct gossip_member *m, uint64_t key)
{
    struct bytes keys = node_member_value(m, NODE_CLUSTER_KEYS_KEY);
    enum node_key_relation relation = NODE_KEY_USED;
    uint64_t id;

    while (keys.size > 0) {
        if (keyring_id_parse(take_word(&keys), &id) && id == key) {
            return relation;
        }
        relation = NODE_KEY_HELD;
    }
    return NODE_KEY_MISSING;
}

bool node_key_at(const struct gossip_member *m, size_t index, uint64_t *key)
{
    struct bytes keys = node_member_value(m, NODE_CLUSTER_KEYS_KEY);

    for (size_t i = 0; i < index; i++) {
        (void)take_word(&keys);
    }
    return index < KEYRING_MAX && keyring_id_parse(take_word(&keys), key);
}

static bool is_fixed(const struct gossip_member *m)
{
    struct bytes keys = node_member_value(m, NODE_CLUSTER_KEYS_KEY);

    while (keys.size > 0) {
        if (bytes_equal_text(take_word(&keys), FIXED)) {
            return true;
        }
    }
    return false;
}

uint64_t node_common_key(const struct node *n, const struct gossip_member *m)
{
    for (size_t i = 0; i < n->keys.count; i++) {
        if (node_key_relation(m, n->keys.keys[i].id) != NODE_KEY_MISSING) {
            return n->keys.keys[i].id;
        }
    }
    return 0;
}

bool node_member_has_keys(const struct gossip_member *m)
{
    return node_member_value(m, NODE_CLUSTER_KEYS_KEY).size > 0;
}

const struct gossip_member *node_next_key_holder(const struct node *n, size_t *next)
{
    const struct gossip_member *m;

    while ((m = node_next_live_member(n, next)) != NULL) {
        if (node_member_id(m) != 0 && node_member_has_keys(m)) {
            return m;
        }
    }
    return NULL;
}

/* --- orders --- */

bool node_key_order_is_done(const struct gossip_member *m, enum request_command verb, uint64_t key)
{
    enum node_key_relation relation = node_key_relation(m, key);

    if (verb == REQUEST_KEYS_ADD) {
        return relation != NODE_KEY_MISSING;
    }
    if (verb == REQUEST_KEYS_USE) {
        return relation == NODE_KEY_USED;
    }
    return relation == NODE_KEY_MISSING;
}

bool node_has_removed_key(const struct node *n, uint64_t key)
{
    return key != 0 && array_has_u64(n->key_changes.removed, KEYRING_MAX, key);
}

/* If the node is alone because it lacked this key, it also starts to encrypt with it. */
static int add_key(struct node *n, const struct node_key_order *order, struct error *err)
{
    int code = keyring_add(&n->keys, order->secret, err);

    if (code == 0 && order->key == n->sealing.unknown_key && node_is_alone(n) &&
            !node_has_removed_key(n, order->key)) {
        keyring_use(&n->keys, order->key);
    }
    return code;
}

/* Applies an order to this node's keyring. Applying it again has no further effect. */
static int change_ring(struct node *n, const struct node_key_order *order, struct error *err)
{
    char id[KEYRING_ID_TEXT_BYTES];
    bool has_key = keyring_find(&n->keys, order->key) != NULL;

    if (order->verb == REQUEST_KEYS_ADD) {
        return add_key(n, order, err);
    }
    (void)keyring_id_text(order->key, id);
    if (order->verb == REQUEST_KEYS_USE) {
        if (!has_key) {
            return error_set(err, ERR_NOT_FOUND, "this node does not have cluster key %s", id);
        }
        keyring_use(&n->keys, order->key);
    } else if (n->keys.keys[0].id == order->key) {
        return error_set(err, ERR_INVALID,
                "this node is encrypting with key %s; use another key first, with weft keys use",
                id);
    } else if (has_key) {
        keyring_remove(&n->keys, order->key);
        n->key_changes.removed[n->key_changes.removed_count++ % KEYRING_MAX] = order->key;
    }
    return 0;
}

/* Carries out an order on this node, and asks the process to store the changed cluster keys. */
static int apply_order(struct node *n, const struct node_key_order *order, struct error *err)
{
    int code = change_ring(n, order, err);

    if (code == 0 && !node_key_order_is_done(n->gossip.self, order->verb, order->key)) {
        node_queue_action(n, &(struct node_action){.type = NODE_STORE_KEYS});
    }
    return code;
}

/* Switches to the cluster key that the other nodes use, if none of them has this node's primary
 * key.
 * A node that was paused may have received a new cluster key, but missed the order to use it. */
static void adopt_primary_key(struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;
    uint64_t used = 0;
    uint64_t by = 0;

    if (n->keys.count < 2 || !n->options.checkpoint.has_disk) {
        return;
    }
    while ((m = node_next_key_holder(n, &next)) != NULL) {
        if (m->is_self) {
            continue;
        }
        if (node_key_relation(m, n->keys.keys[0].id) != NODE_KEY_MISSING ||
                !node_key_at(m, 0, &used) || keyring_find(&n->keys, used) == NULL) {
            return;
        }
        by = node_member_id(m);
    }
    if (used != 0) {
        n->key_changes.ordered_by = by;
        (void)apply_order(n, &(struct node_key_order){.verb = REQUEST_KEYS_USE, .key = used}, NULL);
    }
}

/* Parses the cluster key to add. The text must contain exactly one key. */
static int read_new_key(struct node_key_order *order, struct bytes text, struct error *err)
{
    struct keyring ring;
    int code = keyring_init(&ring, bytes_of(NULL, 0), err);

    if (code == 0) {
        code = keyring_parse(&ring, text, err);
    }
    if (code == 0 && ring.count != 1) {
        code = error_set(err, ERR_INVALID, "only one cluster key can be added at a time");
    }
    if (code == 0) {
        order->key = ring.keys[0].id;
        memcpy(order->secret, ring.keys[0].secret, sizeof(order->secret));
    }
    keyring_close(&ring);
    return code;
}

int node_key_order_read(struct node_key_order *order, enum request_command verb, struct bytes key,
        struct error *err)
{
    *order = (struct node_key_order){.verb = verb};
    if (verb == REQUEST_KEYS_ADD) {
        return read_new_key(order, key, err);
    }
    /* The error message does not quote the text, because it may be a secret key. */
    if (!keyring_id_parse(key, &order->key)) {
        return error_set(err, ERR_INVALID,
                "expected a key fingerprint of 16 hexadecimal digits; see weft keys list");
    }
    return 0;
}

static void send_order(struct node *n, uint64_t to, const struct node_key_order *order)
{
    char text[ORDER_TEXT_BYTES];
    int size = snprintf(text, sizeof(text), "%s ", verbs[order->verb]);

    if (order->verb == REQUEST_KEYS_ADD) {
        keyring_key_text(order->secret, text + size);
    } else {
        (void)keyring_id_text(order->key, text + size);
    }
    (void)shuffle_pool_control(&n->pool, n->now_ms, to, SHUFFLE_CONTROL_KEYS, bytes_text(text),
            NULL); /* If sending fails, the command repeats the order. */
    keyring_wipe(text, sizeof(text));
}

/* Checks that the member can store its keys, and that the order would not cut it off from the
 * others. */
static int check_holder(const struct node *n, const struct gossip_member *m,
        const struct node_key_order *order, struct error *err)
{
    enum node_key_relation relation = node_key_relation(m, order->key);
    char peer[NODE_PEER_BYTES];
    char key[KEYRING_ID_TEXT_BYTES];
    uint64_t last_key;

    (void)node_peer_text(n, node_member_id(m), peer);
    (void)keyring_id_text(order->key, key);
    if (is_fixed(m)) {
        return error_set(err, ERR_INVALID,
                "%s has no data directory to store cluster keys in; set node.data_dir there, or "
                "change the key file of each node and restart them one after another",
                peer);
    }
    if (order->verb == REQUEST_KEYS_ADD && relation == NODE_KEY_MISSING &&
            node_key_at(m, KEYRING_MAX - 1, &last_key)) {
        return error_set(err, ERR_FULL,
                "%s already holds %d keys, which is the limit: remove one with weft keys remove",
                peer, KEYRING_MAX);
    }
    if (order->verb == REQUEST_KEYS_USE && relation == NODE_KEY_MISSING) {
        return error_set(err, ERR_INVALID,
                "%s does not have key %s yet; add it first, with weft keys add", peer, key);
    }
    if (order->verb == REQUEST_KEYS_REMOVE && relation == NODE_KEY_USED) {
        return error_set(err, ERR_INVALID,
                "%s is still encrypting with key %s; use another key first, with weft keys use",
                peer, key);
    }
    return 0;
}

/* Records that a local program has given or repeated this order. */
static void note_order(struct node *n, const struct node_key_order *order)
{
    struct node_key_wait *w = &n->key_changes.wait;

    if (w->key != order->key || w->verb != order->verb) {
        *w = (struct node_key_wait){.key = order->key,
                .verb = order->verb,
                .since_ms = n->now_ms,
                .is_reported = w->is_reported};
    }
    w->asked_ms = n->now_ms;
}

int node_order_keys(struct node *n, const struct node_key_order *order, struct error *err)
{
    const struct gossip_member *m;
    size_t next = 0;
    int code;

    if (n->keys.count == 0) {
        return error_set(err, ERR_INVALID,
                "this node has no cluster key, so its traffic is unencrypted; set "
                "security.key_file");
    }
    while ((m = node_next_key_holder(n, &next)) != NULL) {
        code = check_holder(n, m, order, err);
        if (code != 0) {
            return code;
        }
    }
    n->key_changes.ordered_by = 0;
    code = apply_order(n, order, err);
    note_order(n, order);
    next = 0;
    while (code == 0 && (m = node_next_key_holder(n, &next)) != NULL) {
        if (!m->is_self && !node_key_order_is_done(m, order->verb, order->key)) {
            send_order(n, node_member_id(m), order);
        }
    }
    return code;
}

/* Parses an order in the form that send_order writes: a verb, followed by a key or fingerprint. */
static int read_order(struct node_key_order *order, struct bytes text, struct error *err)
{
    struct bytes word = take_word(&text);

    for (size_t verb = 0; verb < COUNT_OF(verbs); verb++) {
        if (verbs[verb] != NULL && bytes_equal_text(word, verbs[verb])) {
            return node_key_order_read(order, (enum request_command)verb, text, err);
        }
    }
    return ERR_INVALID;
}

void node_receive_key_order(
        struct node *n, const struct shuffle_pool_action *action, struct bytes text)
{
    struct node_key_order order;
    struct error err;
    int code = ERR_DENIED;

    if (shuffle_pool_is_encrypted(&n->pool, action->link) && n->options.checkpoint.has_disk) {
        code = read_order(&order, text, &err);
    }
    if (code == 0) {
        n->key_changes.ordered_by = action->node;
        code = apply_order(n, &order, &err);
        keyring_wipe(&order, sizeof(order));
    }
    if (code != 0) {
        shuffle_pool_count_unused(&n->pool, action->link);
    }
    shuffle_pool_wipe(&n->pool);
}

/* --- this node's disk --- */

void node_note_keys_stored(struct node *n, const char *why)
{
    if (why != NULL) {
        node_log(n, LOG_ERROR, "%s", why);
        node_publish(n, NODE_KEYS_OBSTACLE_KEY, why);
        n->key_changes.retry_ms = n->now_ms + RETRY_MS;
        return;
    }
    if (n->key_changes.retry_ms != 0) {
        n->key_changes.retry_ms = 0;
        node_unpublish(n, NODE_KEYS_OBSTACLE_KEY);
        node_log(n, LOG_INFO, "the cluster keys are now stored in node.data_dir");
    }
    node_publish_keys(n);
}

/* --- rotations --- */

/* Logs a change of the primary key. A second change within a minute is logged when that minute is
 * over. */
static void log_rotation(struct node *n)
{
    uint64_t key = n->keys.count == 0 ? 0 : n->keys.keys[0].id;
    uint64_t by = n->key_changes.ordered_by;
    const struct gossip_member *m = by == 0 ? NULL : node_member(n, by);
    char peer[NODE_PEER_BYTES];
    char address[ADDR_TEXT_BYTES];
    char ids[2][KEYRING_ID_TEXT_BYTES];

    if (n->key_changes.logged_key == 0) {
        n->key_changes.logged_key = key;
    }
    if (key == n->key_changes.logged_key ||
            !node_may_log_again(n, &n->key_changes.rotation_logged_ms)) {
        return;
    }
    node_log(n, LOG_INFO,
            "now encrypting with cluster key %s instead of %s, as requested by %s%s%s",
            keyring_id_text(key, ids[0]), keyring_id_text(n->key_changes.logged_key, ids[1]),
            by == 0 ? "a program on this node" : node_peer_text(n, by, peer),
            m == NULL ? "" : " at ", m == NULL ? "" : addr_format(&m->id.addr, address));
    n->key_changes.logged_key = key;
}

/* --- orders that wait for other nodes --- */

/* Returns why the latest connection to the member failed, or an empty string. */
static const char *connection_error(const struct node *n, uint64_t id)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&n->pool.remotes, id);

    return remote != NULL && shuffle_pool_link_to(&n->pool, id) == 0 ? remote->why : "";
}

void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES])
{
    struct bytes reason = node_member_value(m, NODE_KEYS_OBSTACLE_KEY);
    char peer[NODE_PEER_BYTES];
    char took[FORMAT_TEXT_BYTES];
    const char *error = connection_error(n, node_member_id(m));
    uint64_t silence_ms;

    (void)node_peer_text(n, node_member_id(m), peer);
    if (reason.size > 0) {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s %.*s", peer, (int)reason.size,
                (const char *)reason.data);
    } else if (!m->is_self && gossip_member_silence_ms(m, n->now_ms, &silence_ms) &&
               silence_ms >= SILENT_MS) {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s has been silent for %s", peer,
                format_ms(silence_ms, took));
    } else {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s has not updated its cluster keys yet%s%s",
                peer, *error == '\0' ? "" : ": ", error);
    }
}

static void check_order(struct node *n)
{
    struct node_key_wait *w = &n->key_changes.wait;
    const struct gossip_member *pending;
    char text[NODE_OBSTACLE_BYTES];
    size_t next = 0;

    if (w->key == 0) {
        return;
    }
    do {
        pending = node_next_key_holder(n, &next);
    } while (pending != NULL && node_key_order_is_done(pending, w->verb, w->key));
    if (pending == NULL || n->now_ms >= w->asked_ms + ABANDONED_MS) {
        if (w->is_reported) {
            node_log(n, LOG_INFO, "the cluster key change %s",
                    pending == NULL ? "is no longer blocked" : "was abandoned");
        }
        *w = (struct node_key_wait){.key = 0};
    } else if (!w->is_reported && n->now_ms >= w->since_ms + REPORT_MS) {
        node_key_obstacle(n, pending, text);
        node_log(n, LOG_WARN, "the cluster key change has been blocked for 10 s: %s", text);
        w->is_reported = true;
    }
}

void node_check_keys(struct node *n)
{
    if (n->key_changes.retry_ms != 0 && n->now_ms >= n->key_changes.retry_ms) {
        n->key_changes.retry_ms = n->now_ms + RETRY_MS;
        node_queue_action(n, &(struct node_action){.type = NODE_STORE_KEYS});
    }
    adopt_primary_key(n);
    log_rotation(n);
    check_order(n);
}
