/* Encrypted gossip: which datagrams are encrypted, and with which key.
 *
 * A node that has a cluster key encrypts every datagram. The exception is security.insecure, which
 * lets a running cluster migrate to encryption: the node then sends unencrypted datagrams to
 * members with which it shares no key. A reply uses the same key as the datagram that it answers,
 * so that a node that has only an older key understands it. */
#pragma once

#include "node/core/state/state.h"

/* Encrypts a datagram, unless it is for a peer without a cluster key. Returns false if the
 * datagram must not be sent. */
bool node_encrypt(struct node *n, const struct addr *to, struct bytes *datagram);

/* Decrypts a datagram. Returns false if the datagram must be dropped. A datagram that is refused,
 * for example for lack of a valid token, may get a reply. */
bool node_decrypt(struct node *n, const struct addr *from, struct bytes *datagram);

/* Notes that the next datagrams are not replies to the one that was last received. */
void node_end_reply(struct node *n);
