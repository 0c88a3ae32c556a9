/* SSE2 implementations of memcpy, memmove, memchr and memcmp for the static x86_64 build. With
 * musl's simpler versions, a source spends a third of its time in these functions. Other
 * architectures use musl's versions. */
#ifdef __x86_64__

#include <emmintrin.h>
#include <stdint.h>
#include <string.h>

#define LOAD(from) _mm_loadu_si128((const __m128i *)(const void *)(from))
#define STORE(to, value) _mm_storeu_si128((__m128i *)(void *)(to), value)

/* Copies `size` bytes, where `size` is between one and two times the size of `type`. All bytes are
 * read before any is written, so the ranges may overlap. */
#define COPY_ENDS(type)                                                                            \
    do {                                                                                           \
        type first, last;                                                                          \
        __builtin_memcpy(&first, from, sizeof(type));                                              \
        __builtin_memcpy(&last, from + size - sizeof(type), sizeof(type));                         \
        __builtin_memcpy(to, &first, sizeof(type));                                                \
        __builtin_memcpy(to + size - sizeof(type), &last, sizeof(type));                           \
        return target;                                                                             \
    } while (0)

void *memmove(void *target, const void *source, size_t size)
{
    unsigned char *to = target;
    const unsigned char *from = source;

    if (size <= 32) {
        if (size >= 16) {
            COPY_ENDS(__m128i);
        }
        if (size >= 8) {
            COPY_ENDS(uint64_t);
        }
        if (size >= 4) {
            COPY_ENDS(uint32_t);
        }
        if (size >= 2) {
            COPY_ENDS(uint16_t);
        }
        if (size == 1) {
            *to = *from;
        }
        return target;
    }
    if ((uintptr_t)to - (uintptr_t)from >= size) { /* forwards */
        __m128i end[2] = {LOAD(from + size - 32), LOAD(from + size - 16)};
        size_t at = 0;

        if (size >= 2048 && (uintptr_t)from - (uintptr_t)to >= size) {
            void *next = to;

            __asm__ volatile("rep movsb" : "+D"(next), "+S"(from), "+c"(size) : : "memory");
            return target;
        }
        for (; at + 32 < size; at += 32) {
            __m128i a = LOAD(from + at);
            __m128i b = LOAD(from + at + 16);

            STORE(to + at, a);
            STORE(to + at + 16, b);
        }
        STORE(to + size - 32, end[0]);
        STORE(to + size - 16, end[1]);
    } else {
        __m128i start[2] = {LOAD(from), LOAD(from + 16)};

        for (size_t at = size; at > 32; at -= 32) {
            __m128i a = LOAD(from + at - 16);
            __m128i b = LOAD(from + at - 32);

            STORE(to + at - 16, a);
            STORE(to + at - 32, b);
        }
        STORE(to, start[0]);
        STORE(to + 16, start[1]);
    }
    return target;
}

void *memcpy(void *restrict target, const void *restrict source, size_t size)
{
    return memmove(target, source, size);
}

/* Reads only aligned 16-byte blocks, so it never touches a page that holds none of the text. */
void *memchr(const void *text, int byte, size_t size)
{
    const unsigned char *block = (const unsigned char *)((uintptr_t)text & ~(uintptr_t)15);
    size_t skipped = (size_t)((const unsigned char *)text - block);
    __m128i wanted = _mm_set1_epi8((char)byte);
    unsigned found;

    if (size == 0) {
        return NULL;
    }
    found = (unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(LOAD(block), wanted)) >> skipped << skipped;
    for (size_t left = size > SIZE_MAX - skipped ? SIZE_MAX : size + skipped;;
            left -= 16, block += 16) {
        if (found != 0) {
            size_t at = (size_t)__builtin_ctz(found);

            return at < left ? (void *)(uintptr_t)(block + at) : NULL;
        }
        if (left <= 16) {
            return NULL;
        }
        found = (unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(LOAD(block + 16), wanted));
    }
}

/* The last block may overlap the previous one. That is harmless, because the bytes that are
 * compared twice are known to be equal. */
int memcmp(const void *left, const void *right, size_t size)
{
    const unsigned char *a = left;
    const unsigned char *b = right;
    size_t at = 0;

    if (size >= 16) {
        for (;; at = at + 32 <= size ? at + 16 : size - 16) {
            unsigned differ =
                    ~(unsigned)_mm_movemask_epi8(_mm_cmpeq_epi8(LOAD(a + at), LOAD(b + at))) &
                    0xFFFF;

            if (differ != 0) {
                at += (size_t)__builtin_ctz(differ);
                return a[at] - b[at];
            }
            if (at + 16 == size) {
                return 0;
            }
        }
    }
    if (size >= 8) {
        for (;; at = size - 8) {
            uint64_t x;
            uint64_t y;

            __builtin_memcpy(&x, a + at, 8);
            __builtin_memcpy(&y, b + at, 8);
            if (x != y) {
                return __builtin_bswap64(x) < __builtin_bswap64(y) ? -1 : 1;
            }
            if (at + 8 == size) {
                return 0;
            }
        }
    }
    for (; at < size; at++) {
        if (a[at] != b[at]) {
            return a[at] - b[at];
        }
    }
    return 0;
}

#endif
