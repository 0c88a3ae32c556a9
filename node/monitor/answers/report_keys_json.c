#include "node/monitor/answers/report_json.h"

#include <json-c/json.h>

#include "api/request.h"
#include "base/array.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/member_view.h"

static void add_fingerprint(struct json_object *object, uint64_t key)
{
    char text[KEYRING_ID_TEXT_BYTES];

    json_add_text(object, "fingerprint", keyring_id_text(key, text));
}

static void append_member(struct json_object *ids, const struct gossip_member *m)
{
    char text[FORMAT_TEXT_BYTES];
    struct bytes id = node_member_id_text(m, text);

    (void)json_object_array_add(
            ids, json_object_new_string_len((const char *)id.data, (int)id.size));
}

/* Returns the ids of the members that use, hold or lack the key, as selected by the relation. */
static struct json_object *nodes_with(
        const struct node *n, uint64_t key, enum node_key_relation relation)
{
    struct json_object *ids = json_object_new_array();
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (node_key_relation(m, key) == relation) {
            append_member(ids, m);
        }
    }
    return ids;
}

/* Adds a row for a cluster key, unless the key is already in `listed` or the list is full. */
static void add_key(const struct node *n, struct json_object *rows, uint64_t key,
        uint64_t listed[static REQUEST_KEYS_MAX])
{
    size_t count = json_count(rows);
    struct json_object *row;

    if (array_has_u64(listed, count, key) || count == REQUEST_KEYS_MAX) {
        return;
    }
    listed[count] = key;
    row = json_append_object(rows);
    add_fingerprint(row, key);
    json_add(row, "used_by", nodes_with(n, key, NODE_KEY_USED));
    json_add(row, "held_by", nodes_with(n, key, NODE_KEY_HELD));
    json_add(row, "missing", nodes_with(n, key, NODE_KEY_MISSING));
}

char *report_keyring(const struct node *n)
{
    struct json_object *rows = json_object_new_array();
    uint64_t listed[REQUEST_KEYS_MAX] = {0};
    const struct gossip_member *m;
    size_t next = 0;
    uint64_t key;

    for (size_t i = 0; i < n->keys.count; i++) {
        add_key(n, rows, n->keys.keys[i].id, listed);
    }
    while ((m = node_next_key_holder(n, &next)) != NULL) {
        for (size_t i = 0; !m->is_self && node_key_at(m, i, &key); i++) {
            add_key(n, rows, key, listed);
        }
    }
    return json_finish(rows);
}

char *report_key_order(const struct node *n, const struct node_key_order *order)
{
    struct json_object *object = json_object_new_object();
    struct json_object *ids = json_object_new_array();
    struct json_object *skipped = json_object_new_array();
    char obstacle[NODE_OBSTACLE_BYTES] = "";
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (!node_key_order_is_done(m, order->verb, order->key)) {
            append_member(node_member_has_keys(m) ? ids : skipped, m);
            if (node_member_has_keys(m) && obstacle[0] == '\0') {
                node_key_obstacle(n, m, obstacle);
            }
        }
    }
    add_fingerprint(object, order->key);
    json_add(object, "waits_for", ids);
    json_add_text(object, "obstacle", obstacle);
    json_add(object, "skipped", skipped);
    return json_finish(object);
}
