#include "node/core/cluster/unknown_senders.h"

#include <inttypes.h>

#include "node/core/cluster/cluster_keys.h"

/* Returns the sender's row in the table. A new sender replaces the oldest row if that row was
 * logged at least a minute ago. Returns NULL if no row can be replaced. */
static struct node_unknown_sender *find_sender(
        struct node *n, const struct node_unknown_sender *who)
{
    struct node_unknown_sender *oldest = &n->unknown_senders.logged[0];

    for (size_t i = 0; i < NODE_UNKNOWN_SENDERS_MAX; i++) {
        struct node_unknown_sender *s = &n->unknown_senders.logged[i];

        if (addr_same_host(&s->from, &who->from) && s->key == who->key && s->why == who->why) {
            return s;
        }
        oldest = s->logged_ms < oldest->logged_ms ? s : oldest;
    }
    if (!node_may_log_again(n, &oldest->logged_ms)) {
        return NULL;
    }
    *oldest = *who;
    return oldest;
}

static void log_refusal(struct node *n, const char *what, const struct node_unknown_sender *who)
{
    struct node_unknown_sender *s = find_sender(n, who);
    char address[ADDR_TEXT_BYTES];
    char id[KEYRING_ID_TEXT_BYTES];
    struct error details = {.text = ""};

    if (s == NULL || !node_may_log_again(n, &s->logged_ms)) {
        n->unknown_senders.unlogged_count++;
        return;
    }
    if (who->key != 0) {
        error_append(&details, " (key %s)", keyring_id_text(who->key, id));
    }
    if (n->unknown_senders.unlogged_count > 0) {
        error_append(&details, "; %" PRIu64 " earlier refusals were not logged",
                n->unknown_senders.unlogged_count);
        n->unknown_senders.unlogged_count = 0;
    }
    node_log(n, LOG_WARN, "refused %s from %s: %s%s", what, addr_format(&who->from, address),
            who->why, details.text);
}

void node_refuse_gossip(
        struct node *n, const struct addr *from, enum gossip_envelope_drop drop, uint64_t key)
{
    static const char *const why[GOSSIP_ENVELOPE_DROPS] = {
            [GOSSIP_ENVELOPE_PLAIN] = "it is not encrypted",
            [GOSSIP_ENVELOPE_UNKNOWN_KEY] = "it uses a cluster key that this node does not have",
            [GOSSIP_ENVELOPE_OTHER_CLUSTER] = "it is for another cluster",
            [GOSSIP_ENVELOPE_FORGED] = "it is damaged or forged",
    };
    static const char removed[] = "it uses a cluster key that was removed; if that node was down "
                                  "during the key change, copy the file \"keys\" from this node's "
                                  "node.data_dir to it, and run weft keys add FILE there";
    struct node_unknown_sender who = {.from = *from, .key = key};

    if (drop < GOSSIP_ENVELOPE_DROPS && why[drop] != NULL) {
        who.why = node_has_removed_key(n, key) ? removed : why[drop];
        log_refusal(n, "gossip", &who);
    }
}

void node_refuse_connection(struct node *n, const struct shuffle_pool_action *action)
{
    static const char *const why[SHUFFLE_DROP_COUNT] = {
            [SHUFFLE_DROP_UNENCRYPTED] = "it is not encrypted",
            [SHUFFLE_DROP_UNKNOWN_KEY] = "it uses a cluster key that this node does not have",
            [SHUFFLE_DROP_OTHER_CLUSTER] = "it is for another cluster",
            [SHUFFLE_DROP_FORGED] = "it is damaged or forged",
    };

    assert(why[action->code] != NULL);
    log_refusal(n, "a connection",
            &(struct node_unknown_sender){
                    .from = action->address, .key = action->key, .why = why[action->code]});
}
