/* Rendezvous hashing for peers, with the score of shuffle/tables/key_owners.c.
 *
 * Programs call this for every row. The hash is therefore compiled into this file, where the
 * compiler can specialize it for an input of 16 bytes. */
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "clients/c/packer.h"
#include "clients/c/weft.h"

static uint64_t little_endian(uint64_t value)
{
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    return __builtin_bswap64(value);
#else
    return value;
#endif
}

static uint64_t score_of(uint64_t key_hash, uint64_t node)
{
    const uint64_t pair[] = {little_endian(key_hash), little_endian(node)};

    return XXH3_64bits(pair, sizeof(pair));
}

__attribute__((flatten)) uint64_t weft_hash(const void *key, size_t size)
{
    return packer_hash(bytes_of(key, size));
}

/* The larger id wins a tie. A mask selects the winner, because a branch could not be predicted. */
uint64_t weft_peers_owner(const uint64_t *nodes, size_t count, const void *key, size_t size)
{
    uint64_t hash = packer_hash(bytes_of(key, size));
    uint64_t best = 0;
    uint64_t owner = 0;

    for (size_t i = 0; i < count; i++) {
        uint64_t score = score_of(hash, nodes[i]);
        bool wins = score == best ? nodes[i] > owner : score > best;
        uint64_t mask = 0 - (uint64_t)wins;

        owner = (nodes[i] & mask) | (owner & ~mask);
        best = (score & mask) | (best & ~mask);
    }
    return owner;
}
