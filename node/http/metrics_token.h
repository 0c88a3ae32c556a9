/* The bearer token for the metrics, which is derived from the node's admin token.
 *
 * It is the SHA-256 of "metrics:" and the admin token, in lower-case hexadecimal, so that a script
 * can compute it with sha256sum. It does not reveal the admin token, and needs no setting. */
#pragma once

enum {
    METRICS_TOKEN_BYTES = 65, /* including the NUL */
};

/* `admin_token` must not be empty (asserted), because anybody could derive from that. */
void metrics_token_derive(const char *admin_token, char token[static METRICS_TOKEN_BYTES]);
