/* Fuzz target of encrypted connections: two ends send frames of any size, which are cut into reads
 * of any size. A relay without the key may replace any part of a read with any bytes. Only frames
 * that were sent arrive, in order, and all of them arrive unless the relay has interfered. */
#include <string.h>

#include "base/xmalloc.h"
#include "shuffle/link/secure.h"
#include "tests/fuzz/expand.h"

enum {
    FRAME_MAX = 200000,
    FRAMES_MAX = 64,
    REPLACEMENT_MAX = 32, /* The size before expansion. */
};

struct side {
    struct shuffle_secure *secure;
    struct outbox out;
    struct inbox in;
    size_t sent[FRAMES_MAX]; /* The payload sizes of the frames that this side has sent. */
    size_t sent_count;
    size_t arrived_count; /* The other side has received this many of them. */
};

struct fuzz {
    struct keyring ring;
    struct budget budget;
    struct block_pool blocks;
    struct side sides[2];
    uint8_t *decrypted;
    uint8_t *frame;
    bool is_changed; /* The relay has interfered. */
    bool has_failed;
};

static void open_side(struct fuzz *f, int i, bool permits_aegis)
{
    struct side *s = &f->sides[i];

    s->secure = i == 0 ? shuffle_secure_connect(&f->ring, &f->ring.keys[0], &f->blocks)
                       : shuffle_secure_accept(&f->ring);
    assert(s->secure != NULL);
    s->secure->permits_aegis = permits_aegis;
    outbox_init(&s->out, &f->blocks, &f->blocks, 1 << 24);
    inbox_init(&s->in, &f->blocks, NULL, 1 << 20);
}

static void receive_frames(struct fuzz *f, struct side *s)
{
    struct side *sender = &f->sides[s == &f->sides[0]];
    enum inbox_status status;
    struct frame frame;

    while ((status = inbox_next(&s->in, &frame)) != INBOX_MORE) {
        if (status == INBOX_LONG) {
            assert(inbox_reserve(&s->in, &f->blocks));
            continue;
        }
        assert(status == INBOX_FRAME && sender->arrived_count < sender->sent_count);
        assert(frame.payload.size == sender->sent[sender->arrived_count]);
        sender->arrived_count++;
    }
}

static void receive_read(struct fuzz *f, struct side *s, struct bytes bytes)
{
    uint8_t *copy = fuzz_copy(bytes);

    shuffle_secure_receive(s->secure, bytes_of(copy, bytes.size));
    for (;;) {
        enum shuffle_secure_status status =
                shuffle_secure_next(s->secure, &s->in, f->decrypted, &f->blocks);

        if (status == SHUFFLE_SECURE_FAILED) {
            f->has_failed = true;
            break;
        }
        assert(status != SHUFFLE_SECURE_NO_MEMORY);
        if (status == SHUFFLE_SECURE_MORE) {
            break;
        }
        receive_frames(f, s);
    }
    free(copy);
}

static void receive(struct fuzz *f, struct side *s, struct bytes bytes)
{
    while (bytes.size > 0 && !f->has_failed) {
        size_t size = MIN(bytes.size, SHUFFLE_SECURE_INPUT_BYTES);

        receive_read(f, s, bytes_of(bytes.data, size));
        bytes = bytes_skip(bytes, size);
    }
}

/* Returns a small size, one near a power of two, or any size below `bound`. */
static size_t any_size(struct reader *r, size_t bound)
{
    size_t number = fuzz_number(r);

    if (fuzz_is(r)) {
        number += ((size_t)1 << fuzz_below(r, 19)) - 16;
    }
    return number % bound;
}

/* Replaces a part of `bytes`, and delivers the result in two pieces. Both that part and its
 * replacement may be empty. */
static void receive_changed(struct fuzz *f, struct side *s, struct bytes bytes, struct reader *r)
{
    struct bytes before = bytes_of(bytes.data, any_size(r, bytes.size + 1));
    struct bytes rest = bytes_skip(bytes, before.size);
    struct bytes after = bytes_skip(rest, any_size(r, rest.size + 1));
    struct bytes replacement = fuzz_expand(fuzz_bytes(r, REPLACEMENT_MAX), FUZZ_EXPANDED_MAX);
    size_t size = before.size + replacement.size + after.size;
    size_t first_bytes = any_size(r, size + 1);
    struct writer w = writer_of(xmalloc(size + 1), size);

    writer_put(&w, before);
    writer_put(&w, replacement);
    writer_put(&w, after);
    f->is_changed |= !bytes_equal(writer_bytes(&w), bytes);
    receive(f, s, bytes_of(w.data, first_bytes));
    receive(f, s, bytes_skip(writer_bytes(&w), first_bytes));
    free(w.data);
    fuzz_free(replacement);
}

/* Moves at most `size` bytes from one side to the other. If `changes` is not NULL, the relay reads
 * from it how to change them. Returns false if the side had no output. */
static bool move(struct fuzz *f, int from, size_t size, struct reader *changes)
{
    struct side *s = &f->sides[from];
    struct bytes output =
            shuffle_secure_output(s->secure, &s->out, SIZE_MAX, &f->blocks, &f->blocks);

    output.size = MIN(output.size, size);
    if (changes == NULL) {
        receive(f, &f->sides[1 - from], output);
    } else {
        receive_changed(f, &f->sides[1 - from], output, changes);
    }
    if (output.size > 0) {
        shuffle_secure_advance(s->secure, output.size);
    }
    return output.size > 0;
}

static void move_all(struct fuzz *f)
{
    while (!f->has_failed && (move(f, 0, SIZE_MAX, NULL) || move(f, 1, SIZE_MAX, NULL))) {
    }
}

static void send_frame(struct fuzz *f, struct side *s, size_t size)
{
    struct outbox_frame frame = {
            .tag = 1,
            .body = bytes_of(f->frame, size),
    };

    if (s->sent_count < FRAMES_MAX && outbox_push(&s->out, &frame) == 0) {
        s->sent[s->sent_count++] = size;
    }
}

static void step(struct fuzz *f, struct reader *r)
{
    int from = fuzz_is(r);
    size_t size = any_size(r, FRAME_MAX);

    switch (fuzz_below(r, 4)) {
    case 0:
        send_frame(f, &f->sides[from], size);
        break;
    case 1:
        (void)move(f, from, size, NULL);
        break;
    case 2:
        (void)move(f, from, size, r);
        break;
    case 3:
        move_all(f);
        break;
    }
}

static void run(struct fuzz *f, struct reader *r)
{
    while (fuzz_continues(r) && !f->has_failed) {
        step(f, r);
    }
    move_all(f);
    if (!f->is_changed) {
        assert(!f->has_failed);
        assert(f->sides[0].arrived_count == f->sides[0].sent_count);
        assert(f->sides[1].arrived_count == f->sides[1].sent_count);
    }
}

static void close_all(struct fuzz *f)
{
    for (int i = 0; i < 2; i++) {
        shuffle_secure_close(f->sides[i].secure);
        outbox_close(&f->sides[i].out);
        inbox_close(&f->sides[i].in);
    }
    block_pool_close(&f->blocks);
    keyring_close(&f->ring);
    free(f->decrypted);
    free(f->frame);
    free(f);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t secret[KEYRING_KEY_BYTES] = {1};
    struct reader r = reader_of(bytes_of(data, size));
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    f->budget.max_bytes = (size_t)1 << 28;
    f->decrypted = malloc(SHUFFLE_SECURE_BUFFER_BYTES);
    f->frame = calloc(1, FRAME_MAX);
    assert(f->decrypted != NULL && f->frame != NULL);
    block_pool_init(&f->blocks, &f->budget, 1 << 20);
    assert(keyring_init(&f->ring, bytes_of("weft", 4), NULL) == 0);
    assert(keyring_add(&f->ring, secret, NULL) == 0);
    open_side(f, 0, fuzz_is(&r));
    open_side(f, 1, fuzz_is(&r));
    run(f, &r);
    close_all(f);
    return 0;
}
