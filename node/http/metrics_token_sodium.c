#include "node/http/metrics_token.h"

#include <assert.h>
#include <sodium.h>
#include <stdint.h>
#include <string.h>

static_assert(METRICS_TOKEN_BYTES == 2 * crypto_hash_sha256_BYTES + 1, "the hash in hexadecimal");

void metrics_token_derive(const char *admin_token, char token[static METRICS_TOKEN_BYTES])
{
    static const uint8_t prefix[] = "metrics:";
    crypto_hash_sha256_state state;
    uint8_t hash[crypto_hash_sha256_BYTES];

    assert(admin_token[0] != '\0');
    (void)crypto_hash_sha256_init(&state);
    (void)crypto_hash_sha256_update(&state, prefix, sizeof(prefix) - 1);
    (void)crypto_hash_sha256_update(&state, (const uint8_t *)admin_token, strlen(admin_token));
    (void)crypto_hash_sha256_final(&state, hash); /* This also wipes the state. */
    (void)sodium_bin2hex(token, METRICS_TOKEN_BYTES, hash, sizeof(hash));
    sodium_memzero(hash, sizeof(hash));
}
