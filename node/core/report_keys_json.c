#include "node/core/report_json.h"

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "node/core/node_internal.h"

static void add_fingerprint(struct json_object *object, uint64_t key)
{
    char text[KEYRING_ID_TEXT_BYTES];

    json_add_text(object, "fingerprint", keyring_id_text(key, text));
}

/* The ids of the nodes that stand so to the key. */
static struct json_object *nodes_with(
        const struct node *n, uint64_t key, enum node_key_relation relation)
{
    struct json_object *ids = json_object_new_array();
    const struct gossip_member *m;
    size_t next = 0;
    uint64_t id;

    while ((m = node_next_holder(n, &next)) != NULL) {
        if (node_key_relation(m, key) == relation &&
                gossip_member_node_id(m, &id)) {
            json_append_id(ids, id);
        }
    }
    return ids;
}

char *report_keyring(const struct node *n)
{
    struct json_object *rows = json_object_new_array();

    for (size_t i = 0; i < n->keys.count; i++) {
        struct json_object *row = json_object_new_object();
        uint64_t key = n->keys.keys[i].id;

        add_fingerprint(row, key);
        json_add(row, "used_by", nodes_with(n, key, NODE_KEY_USED));
        json_add(row, "held_by", nodes_with(n, key, NODE_KEY_HELD));
        json_add(row, "missing", nodes_with(n, key, NODE_KEY_MISSING));
        (void)json_object_array_add(rows, row);
    }
    return json_finish(rows);
}

char *report_key_order(const struct node *n, const struct node_key_order *order)
{
    struct json_object *object = json_object_new_object();
    struct json_object *ids = json_object_new_array();
    char obstacle[NODE_OBSTACLE_BYTES] = "";
    const struct gossip_member *m;
    size_t next = 0;
    uint64_t id;

    while ((m = node_next_holder(n, &next)) != NULL) {
        if (!node_key_is_done(m, order->verb, order->key) &&
                gossip_member_node_id(m, &id)) {
            json_append_id(ids, id);
            if (obstacle[0] == '\0') {
                node_key_obstacle(n, m, obstacle);
            }
        }
    }
    add_fingerprint(object, order->key);
    json_add(object, "waits_for", ids);
    json_add_text(object, "obstacle", obstacle);
    return json_finish(object);
}
