#include "node/core/encrypt.h"

#include "gossip/send.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/member_view.h"
#include "node/core/cluster/unknown_senders.h"
#include "node/monitor/health/health.h"

/* Returns the member with the highest generation at this address, or NULL. */
static const struct gossip_member *member_at(const struct node *n, const struct addr *addr)
{
    const struct gossip_member *found = NULL;

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (addr_equal(&m->id.addr, addr) &&
                (found == NULL || m->id.generation > found->id.generation)) {
            found = m;
        }
    }
    return found;
}

/* For an address that belongs to no member, such as a seed, encrypted and unencrypted datagrams
 * alternate. */
static uint64_t key_of_address(struct node *n, const struct addr *to)
{
    const struct gossip_member *m = member_at(n, to);

    if (m != NULL) {
        return node_common_key(n, m);
    }
    n->encryption.is_next_plain = !n->encryption.is_next_plain;
    return n->encryption.is_next_plain ? n->keys.keys[0].id : 0;
}

/* Returns NULL for an unencrypted datagram, which only an insecure node sends. */
static const struct keyring_key *choose_key(struct node *n, const struct addr *to)
{
    const struct keyring_key *primary = &n->keys.keys[0];
    const struct keyring_key *key = primary;

    if (addr_equal(to, &n->encryption.reply_to)) {
        key = keyring_find(&n->keys, n->encryption.reply_key);
    } else if (n->options.is_insecure) {
        key = keyring_find(&n->keys, key_of_address(n, to));
    }
    return key == NULL && !n->options.is_insecure ? primary : key;
}

bool node_encrypt(struct node *n, const struct addr *to, struct bytes *datagram)
{
    const struct keyring_key *key = n->keys.count == 0 ? NULL : choose_key(n, to);

    if (key != NULL) {
        *datagram = gossip_seal(&n->sealing, key, to, *datagram);
    }
    return datagram->size > 0;
}

/* Warns that other nodes use a cluster key that this node lacks. A node that is alone cannot tell
 * which side is wrong, because it may be the first correct node to have started. */
static void report_unknown_key(struct node *n, uint64_t id)
{
    const char *remedy = "add it to security.key_file, and restart the node";
    char key[KEYRING_ID_TEXT_BYTES];

    if (!node_may_log_again(n, &n->encryption.unknown_key_logged_ms)) {
        return;
    }
    if (n->options.checkpoint.has_disk && n->keys.count > 0) {
        remedy = "copy the file \"keys\" from the node.data_dir of a correct node (or, if there is "
                 "none, its security.key_file), and run weft keys add FILE here";
    }
    node_log(n, LOG_WARN,
            "other nodes use cluster key %s, which this node does not have; compare weft keys list "
            "on all nodes, and only if that key is the right one, %s",
            keyring_id_text(id, key), remedy);
}

/* Records a refusal. A peer refuses a datagram of this node by replying with an empty message under
 * its own key or cluster name (see gossip/sealing.h). */
static void note_refusal(struct node *n, const struct addr *from, size_t datagram_bytes,
        const struct gossip_opened *opened)
{
    if (datagram_bytes != GOSSIP_ENVELOPE_BYTES) {
        return;
    }
    if (opened->why == GOSSIP_ENVELOPE_UNKNOWN_KEY) {
        node_note_refusal(n, from, opened->key_id);
    } else if (opened->why == GOSSIP_ENVELOPE_OTHER_CLUSTER) {
        node_note_refusal(n, from, 0);
        if (gossip_versions_foreign_seed(&n->gossip.versions, from)) {
            n->gossip.foreign = *from;
        }
    }
}

/* Handles an encrypted datagram, including a refusal, on a node that has no cluster key. */
static void note_encrypted(struct node *n, const struct addr *from, struct bytes datagram)
{
    uint64_t key = gossip_envelope_key(datagram);

    if (key != 0 && datagram.size == GOSSIP_ENVELOPE_BYTES) {
        node_note_refusal(n, from, key);
        if (node_is_alone(n)) {
            report_unknown_key(n, key);
        }
    } else if (key != 0 && node_should_challenge_sender(n, from, key)) {
        (void)gossip_send_syn(&n->gossip, &(struct gossip_pending_syn){.to = *from});
    }
}

/* A message of one byte is enough to provoke a refusal. The reply is then shorter than the
 * datagram that it answers, so two nodes cannot keep answering each other forever. */
static void challenge_sender(struct node *n, const struct addr *from, size_t datagram_bytes,
        struct gossip_opened *opened)
{
    if (opened->why == GOSSIP_ENVELOPE_UNKNOWN_KEY && opened->answer.size > 0 &&
            datagram_bytes > GOSSIP_ENVELOPE_BYTES + 1 &&
            node_should_challenge_sender(n, from, opened->key_id)) {
        opened->answer = gossip_seal(&n->sealing, &n->keys.keys[0], from, bytes_text("?"));
    }
}

static void report_refused(
        struct node *n, const struct addr *from, const struct gossip_opened *opened)
{
    if (opened->why == GOSSIP_ENVELOPE_UNKNOWN_KEY && node_is_alone(n) &&
            !node_has_removed_key(n, opened->key_id)) {
        report_unknown_key(n, opened->key_id);
    } else {
        node_refuse_gossip(n, from, opened->why, opened->key_id);
    }
}

bool node_decrypt(struct node *n, const struct addr *from, struct bytes *datagram)
{
    struct gossip_opened opened;

    node_end_reply(n);
    if (n->keys.count == 0) {
        note_encrypted(n, from, *datagram);
        return true;
    }
    opened = gossip_open(&n->sealing, n->now_ms, from, *datagram, n->options.is_insecure);
    note_refusal(n, from, datagram->size, &opened);
    report_refused(n, from, &opened);
    challenge_sender(n, from, datagram->size, &opened);
    if (opened.answer.size > 0) {
        struct bytes answer = actions_copy_bytes(&n->own, opened.answer);

        node_queue_action(
                n, &(struct node_action){.type = NODE_SEND, .to = *from, .datagram = answer});
    }
    if (opened.must_repeat) {
        (void)gossip_send_syn(&n->gossip, &(struct gossip_pending_syn){.to = opened.repeat_to});
    }
    if (opened.tokenless.size > 0) {
        gossip_note_arrival(&n->gossip, n->now_ms, opened.tokenless);
    }
    if (opened.message.size == 0) {
        return false;
    }
    n->encryption.reply_to = *from;
    n->encryption.reply_key = opened.key == NULL ? 0 : opened.key->id;
    *datagram = opened.message;
    return true;
}

void node_end_reply(struct node *n)
{
    n->encryption.reply_to = (struct addr){.family = ADDR_NONE};
}
