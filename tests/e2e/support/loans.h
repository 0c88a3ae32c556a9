/* Numbered records that a C test lends in parts, and verifies after they have arrived. */
#pragma once

#include "tests/cmocka.h"

#include <stdatomic.h>
#include <time.h>

#include "clients/c/weft.h"

enum {
    LOAN_PARTS = 5,
    LOAN_WAIT_MS = 60000,
};

struct loan {
    size_t size;
    struct weft_record parts[LOAN_PARTS];
    unsigned char data[];
};

static atomic_size_t lent_count;
static atomic_size_t released_count;

/* Every seventh record begins like an envelope (shuffle/wire/peer_frames.h). */
static inline void loan_fill(unsigned char *to, size_t number, size_t size)
{
    memset(to, (int)(number % 251), size);
    for (size_t at = 0; at < size; at += 61) {
        to[at] = (unsigned char)(number + at / 61);
    }
    if (number % 7 == 0 && size >= 8) {
        memcpy(to, "\377WEFT\376\0\1", 8);
    }
}

/* The parts include an empty one, and a tiny one that splits the prefix of an envelope. */
static inline struct loan *loan_new(size_t number, size_t size)
{
    struct loan *loan = malloc(sizeof(*loan) + size);
    size_t tiny = size < 3 ? size : 3;
    const size_t ends[LOAN_PARTS] = {tiny, tiny, tiny + (size - tiny) / 3, size, size};
    size_t at = 0;

    if (loan == NULL) {
        abort();
    }
    loan->size = size;
    loan_fill(loan->data, number, size);
    for (size_t i = 0; i < LOAN_PARTS; i++) {
        const char *part = ends[i] == at ? NULL : (const char *)loan->data + at;

        loan->parts[i] = (struct weft_record){part, ends[i] - at};
        at = ends[i];
    }
    return loan;
}

static inline void loan_release(void *context)
{
    struct loan *loan = context;

    explicit_bzero(loan->data, loan->size);
    free(loan);
    released_count++;
}

/* Returns the result of the send. Any thread may call this. */
static inline int loan_send(struct weft_peers *peers, uint64_t node, size_t number, size_t size)
{
    struct loan *loan = loan_new(number, size);
    int rc = weft_peers_send_parts(peers, node, loan->parts, LOAN_PARTS, loan_release, loan);

    if (rc == WEFT_OK) {
        lent_count++;
    } else {
        free(loan);
    }
    return rc;
}

static inline void loan_verify(struct weft_record record, size_t number, size_t size)
{
    struct loan *expected = loan_new(number, size);

    assert_int_equal(record.size, size);
    assert_int_equal(memcmp(record.data, expected->data, size), 0);
    free(expected);
}

/* Waits for all releases without making any call of Weft. */
static inline void loan_await_releases(void)
{
    for (int ms = 0; released_count < lent_count; ms++) {
        assert_true(ms < LOAN_WAIT_MS);
        (void)nanosleep(&(struct timespec){0, 1000000}, NULL);
    }
    assert_int_equal(released_count, lent_count);
}
