#include "node/http/tokens.h"

#include <assert.h>
#include <sodium.h>

enum {
    STACK_BYTES = 8 * 1024 /* More than the hash function uses. */
};

static_assert(TOKENS_HASH_BYTES == crypto_hash_sha256_BYTES, "as libsodium has it");

static void hash_with_prefix(
        const char *prefix, struct bytes token, uint8_t hash[static TOKENS_HASH_BYTES])
{
    struct bytes head = bytes_text(prefix);
    crypto_hash_sha256_state state;

    (void)crypto_hash_sha256_init(&state);
    (void)crypto_hash_sha256_update(&state, head.data, head.size);
    (void)crypto_hash_sha256_update(&state, token.data, token.size);
    (void)crypto_hash_sha256_final(&state, hash); /* This also wipes the state. */
    sodium_stackzero(STACK_BYTES);
}

void tokens_init(struct tokens *tokens, struct bytes admin_token)
{
    uint8_t derived[TOKENS_HASH_BYTES];
    char metrics_token[2 * TOKENS_HASH_BYTES + 1];

    assert(admin_token.size > 0);
    hash_with_prefix("metrics:", admin_token, derived);
    (void)sodium_bin2hex(metrics_token, sizeof(metrics_token), derived, sizeof(derived));
    hash_with_prefix("bearer:", admin_token, tokens->admin_hash);
    hash_with_prefix("bearer:", bytes_text(metrics_token), tokens->metrics_hash);
    tokens->are_set = true;
    sodium_memzero(derived, sizeof(derived));
    sodium_memzero(metrics_token, sizeof(metrics_token));
}

enum token_kind tokens_identify(const struct tokens *tokens, struct bytes given)
{
    uint8_t hash[TOKENS_HASH_BYTES];

    if (!tokens->are_set || given.size == 0) {
        return TOKEN_UNKNOWN;
    }
    hash_with_prefix("bearer:", given, hash);
    if (sodium_memcmp(hash, tokens->admin_hash, sizeof(hash)) == 0) {
        return TOKEN_ADMIN;
    }
    if (sodium_memcmp(hash, tokens->metrics_hash, sizeof(hash)) == 0) {
        return TOKEN_METRICS;
    }
    return TOKEN_UNKNOWN;
}
