/* Fuzz target of encrypted connections: two ends, with frames of any size, cut into
 * reads of any size. All frames arrive in order; after a changed byte, none does. An
 * end that gets arbitrary bytes instead accepts nothing. */
#include <string.h>

#include "shuffle/link/secure.h"
#include "tests/fuzz/fuzz.h"

enum {
    FRAME_MAX = 200000,
    FRAMES_MAX = 64,
    READ_MAX = 60000,
};

struct side {
    struct shuffle_secure *secure;
    struct outbox out;
    struct inbox in;
};

struct fuzz {
    struct keyring ring;
    struct budget budget;
    struct block_pool blocks;
    struct side sides[2];
    uint8_t *decrypted;
    uint8_t *frame;
    size_t sent[FRAMES_MAX]; /* payload sizes of side 0 */
    size_t sent_count;
    size_t received_count;
    bool is_changed; /* a byte on the way to side 1 */
    bool has_failed;
};

static void open_side(struct fuzz *f, int i)
{
    struct side *s = &f->sides[i];

    s->secure = i == 0 ? shuffle_secure_connect(&f->ring, &f->ring.keys[0], &f->blocks)
                       : shuffle_secure_accept(&f->ring);
    assert(s->secure != NULL);
    outbox_init(&s->out, &f->blocks, &f->blocks, 1 << 24);
    inbox_init(&s->in, &f->blocks, NULL, 1 << 20);
}

static void receive_frames(struct fuzz *f, struct side *s)
{
    enum inbox_status status;
    struct frame frame;

    while ((status = inbox_next(&s->in, &frame)) != INBOX_MORE) {
        if (status == INBOX_LONG) {
            assert(inbox_reserve(&s->in, &f->blocks));
            continue;
        }
        assert(status == INBOX_FRAME && s == &f->sides[1]);
        assert(f->received_count < f->sent_count);
        assert(frame.payload.size == f->sent[f->received_count]);
        f->received_count++;
    }
}

static void receive(struct fuzz *f, struct side *s, struct bytes bytes)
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

/* Moves one read of at most `size` bytes from a side to the other. `change` is the
 * index of a byte to change, if there is one. */
static void move(struct fuzz *f, int from, size_t size, size_t change)
{
    struct side *s = &f->sides[from];
    struct bytes output =
            shuffle_secure_output(s->secure, &s->out, SIZE_MAX, &f->blocks, &f->blocks);
    uint8_t *copy;

    if (output.size == 0) {
        return;
    }
    size = size < output.size ? size : output.size;
    copy = fuzz_copy(bytes_of(output.data, size));
    if (from == 0 && change < size) {
        copy[change] ^= 1;
        f->is_changed = true;
    }
    shuffle_secure_advance(s->secure, size);
    receive(f, &f->sides[1 - from], bytes_of(copy, size));
    free(copy);
}

static void send_frame(struct fuzz *f, struct reader *r)
{
    size_t size = fuzz_number(r) % FRAME_MAX;
    struct outbox_frame frame = {
            .tag = 1,
            .body = bytes_of(f->frame, size),
    };

    if (f->sent_count < FRAMES_MAX && outbox_push(&f->sides[0].out, &frame) == 0) {
        f->sent[f->sent_count++] = size;
    }
}

static void run(struct fuzz *f, struct reader *r)
{
    while (fuzz_continues(r) && !f->has_failed) {
        switch (fuzz_below(r, 4)) {
        case 0:
            send_frame(f, r);
            break;
        case 1:
            move(f, 1, 1 + fuzz_below(r, READ_MAX), SIZE_MAX);
            break;
        default:
            move(f, 0, 1 + fuzz_below(r, READ_MAX),
                    fuzz_below(r, 64) == 63 ? fuzz_below(r, READ_MAX) : SIZE_MAX);
            break;
        }
    }
    assert(f->has_failed ? f->is_changed : true);
    for (int i = 0; i < 1000 && !f->is_changed; i++) {
        move(f, i % 2, READ_MAX, SIZE_MAX);
    }
    assert(f->is_changed || f->received_count == f->sent_count);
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
    open_side(f, 0);
    open_side(f, 1);
    if (fuzz_below(&r, 8) == 7) {
        f->is_changed = true; /* arbitrary bytes in place of a peer */
        receive(f, &f->sides[1], r.rest);
        assert(f->received_count == 0);
    } else {
        run(f, &r);
    }
    close_all(f);
    return 0;
}
