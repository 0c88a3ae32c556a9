/* Encrypted gossip: which datagrams are encrypted, and with which key.
 *
 * A node with a key encrypts everything. With `insecure` beside the key, as while a
 * running cluster moves to encryption, it uses plain text for members that publish no
 * common key. A reply is encrypted like the datagram that it answers, so that a node
 * that has only an older key understands it. */
#pragma once

#include "node/core/state/state.h"

/* Encrypts a datagram, unless it is for a peer without a key. False: do not send it. */
bool node_encrypt(struct node *n, const struct addr *to, struct bytes *datagram);

/* Decrypts a datagram. False: it is not to be handled. */
bool node_decrypt(struct node *n, const struct addr *from, struct bytes *datagram);

/* The datagram that answers one without a valid token. */
bool node_next_token_answer(struct node *n, struct node_action *action);

/* Notes that the next datagrams are not replies to the one that was last received. */
void node_end_reply(struct node *n);
