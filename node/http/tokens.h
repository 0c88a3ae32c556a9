/* Verification of the bearer tokens that the node's HTTP server accepts.
 *
 * The operator chooses the admin token. The metrics token is the SHA-256 of "metrics:" and the
 * admin token, in lower-case hexadecimal, so that a script can compute it with sha256sum. It does
 * not reveal the admin token, and needs no setting.
 *
 * The node keeps only a hash of each token, so that its core files contain neither. The functions
 * leave no copy on the stack. */
#pragma once

#include "base/bytes.h"

enum {
    TOKENS_HASH_BYTES = 32
};

enum token_kind {
    TOKEN_UNKNOWN,
    TOKEN_METRICS,
    TOKEN_ADMIN
};

/* A zeroed struct accepts no token. */
struct tokens {
    bool are_set;
    uint8_t admin_hash[TOKENS_HASH_BYTES];
    uint8_t metrics_hash[TOKENS_HASH_BYTES];
};

/* `admin_token` must not be empty (asserted), because anybody could derive from that. */
void tokens_init(struct tokens *tokens, struct bytes admin_token);

/* The time that this takes does not depend on where a wrong token differs. */
enum token_kind tokens_identify(const struct tokens *tokens, struct bytes given);
