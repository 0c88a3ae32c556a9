#include "shuffle/link/secure.h"

#include <stdlib.h>

#include "base/macros.h"
#include "base/reader.h"
#include "base/writer.h"
#include "base/xmalloc.h"

enum {
    VERSION = 1,
    CLUSTER_MAX_BYTES = 255,
    SECOND_BYTES = SHUFFLE_SECURE_LENGTH_BYTES + SHUFFLE_NOISE_HANDSHAKE_BYTES,
    /* The size of the longest message, including its length field. */
    LONGEST_BYTES = SHUFFLE_SECURE_LENGTH_BYTES + SHUFFLE_NOISE_MESSAGE_BYTES,
    PIECES_MAX = 64,
    SMALL_OUTPUT_BYTES = 4096, /* size of the output block when memory is short */
};

static const char magic[] = "WEFT";

bool shuffle_secure_is_preamble(uint8_t first)
{
    return first == (uint8_t)magic[0];
}

/* --- handshake --- */

static void write_length(struct writer *w, size_t bytes)
{
    writer_u8(w, (uint8_t)(bytes >> 8));
    writer_u8(w, (uint8_t)bytes);
}

static void write_preamble(struct writer *w, const struct keyring_key *key)
{
    writer_put(w, bytes_text(magic));
    writer_u8(w, VERSION);
    writer_u64be(w, key->id);
    writer_put(w, bytes_of(key->cluster_tag, sizeof(key->cluster_tag)));
}

static void begin_noise(struct shuffle_secure *s, const struct keyring_key *key)
{
    uint8_t prologue[SHUFFLE_SECURE_PREAMBLE_BYTES + CLUSTER_MAX_BYTES];
    uint8_t ephemeral[SHUFFLE_NOISE_KEY_BYTES];
    struct writer w = writer_of(prologue, sizeof(prologue));

    write_preamble(&w, key);
    writer_put(&w, s->ring->cluster);
    assert(!w.failed);
    keyring_random(ephemeral, sizeof(ephemeral));
    shuffle_noise_begin(&s->noise, key->shuffle, writer_bytes(&w), ephemeral);
    keyring_wipe(ephemeral, sizeof(ephemeral));
    s->key = key->id;
}

static struct shuffle_secure *create_session(const struct keyring *ring, bool is_initiator)
{
    struct shuffle_secure *s = xcalloc(1, sizeof(*s));

    s->ring = ring;
    s->is_initiator = is_initiator;
    return s;
}

struct shuffle_secure *shuffle_secure_connect(
        const struct keyring *ring, const struct keyring_key *key, struct block_pool *blocks)
{
    struct shuffle_secure *s = create_session(ring, true);
    struct writer w;

    s->unsent_ciphertext = block_new(blocks, SHUFFLE_SECURE_FIRST_BYTES);
    if (s->unsent_ciphertext == NULL) {
        shuffle_secure_close(s);
        return NULL;
    }
    begin_noise(s, key);
    w = writer_of(block_end(s->unsent_ciphertext), SHUFFLE_SECURE_FIRST_BYTES);
    write_preamble(&w, key);
    write_length(&w, SHUFFLE_NOISE_HANDSHAKE_BYTES);
    (void)shuffle_noise_write(&s->noise, bytes_of(NULL, 0), w.data + w.size);
    block_grow(s->unsent_ciphertext, SHUFFLE_SECURE_FIRST_BYTES);
    return s;
}

struct shuffle_secure *shuffle_secure_accept(const struct keyring *ring)
{
    return create_session(ring, false);
}

void shuffle_secure_close(struct shuffle_secure *s)
{
    if (s != NULL) {
        block_free(s->partial);
        block_free(s->unsent_ciphertext);
        keyring_wipe(s, sizeof(*s));
        free(s);
    }
}

static enum shuffle_secure_status fail_session(struct shuffle_secure *s, enum shuffle_drop drop)
{
    s->drop = drop;
    return SHUFFLE_SECURE_FAILED;
}

/* Returns the cluster key that the preamble identifies, or sets `drop` and returns NULL. */
static const struct keyring_key *read_preamble(struct shuffle_secure *s, struct reader *r)
{
    struct bytes start = reader_take(r, sizeof(magic) - 1);
    uint8_t version = reader_u8(r);
    const struct keyring_key *key;

    s->key = reader_u64be(r);
    key = keyring_find(s->ring, s->key);

    if (!bytes_equal_text(start, magic) || version != VERSION) {
        s->drop = SHUFFLE_DROP_FORGED;
        return NULL;
    }
    if (key == NULL) {
        s->drop = SHUFFLE_DROP_UNKNOWN_KEY;
        return NULL;
    }
    if (!bytes_equal(reader_take(r, KEYRING_CLUSTER_TAG_BYTES),
                bytes_of(key->cluster_tag, sizeof(key->cluster_tag)))) {
        s->drop = SHUFFLE_DROP_OTHER_CLUSTER;
        return NULL;
    }
    return key;
}

/* Verifies the complete first handshake message at the accepting node, and queues the reply. */
static enum shuffle_secure_status answer_first(struct shuffle_secure *s, struct block_pool *blocks)
{
    struct reader r = reader_of(bytes_of(s->greeting, s->greeting_bytes));
    const struct keyring_key *key = read_preamble(s, &r);
    struct writer w;
    uint8_t none;

    if (key == NULL) {
        return SHUFFLE_SECURE_FAILED;
    }
    s->unsent_ciphertext = block_new(blocks, SECOND_BYTES);
    if (s->unsent_ciphertext == NULL) {
        return SHUFFLE_SECURE_NO_MEMORY;
    }
    begin_noise(s, key);
    (void)reader_take(&r, SHUFFLE_SECURE_LENGTH_BYTES);
    w = writer_of(block_end(s->unsent_ciphertext), SECOND_BYTES);
    write_length(&w, SHUFFLE_NOISE_HANDSHAKE_BYTES);
    if (!shuffle_noise_read(&s->noise, r.rest, &none) ||
            !shuffle_noise_write(&s->noise, bytes_of(NULL, 0), w.data + w.size)) {
        return fail_session(s, SHUFFLE_DROP_FORGED);
    }
    block_grow(s->unsent_ciphertext, SECOND_BYTES);
    shuffle_noise_split(&s->noise, &s->in, &s->out);
    return SHUFFLE_SECURE_READY;
}

/* Verifies the complete second handshake message at the connecting node. */
static enum shuffle_secure_status read_second(struct shuffle_secure *s)
{
    struct bytes message =
            bytes_skip(bytes_of(s->greeting, s->greeting_bytes), SHUFFLE_SECURE_LENGTH_BYTES);
    uint8_t none;

    if (!shuffle_noise_read(&s->noise, message, &none)) {
        return fail_session(s, SHUFFLE_DROP_FORGED);
    }
    shuffle_noise_split(&s->noise, &s->out, &s->in);
    return SHUFFLE_SECURE_READY;
}

/* Collects and processes the remote's handshake message. Both messages have a fixed size, so their
 * length fields are ignored. */
static enum shuffle_secure_status continue_handshake(
        struct shuffle_secure *s, struct block_pool *blocks)
{
    size_t wanted = s->is_initiator ? SECOND_BYTES : SHUFFLE_SECURE_FIRST_BYTES;
    size_t missing = wanted - s->greeting_bytes;
    size_t bytes = MIN(missing, s->rest.size);
    enum shuffle_secure_status status;

    if (bytes > 0) {
        memcpy(s->greeting + s->greeting_bytes, s->rest.data, bytes);
    }
    s->greeting_bytes += bytes;
    s->rest = bytes_skip(s->rest, bytes);
    if (s->greeting_bytes < wanted) {
        return SHUFFLE_SECURE_MORE;
    }
    status = s->is_initiator ? read_second(s) : answer_first(s, blocks);
    s->is_ready = status == SHUFFLE_SECURE_READY;
    return status;
}

/* --- input --- */

void shuffle_secure_receive(struct shuffle_secure *s, struct bytes bytes)
{
    assert(s->rest.size == 0 && bytes.size <= SHUFFLE_SECURE_INPUT_BYTES);
    s->rest = bytes;
}

/* Returns the size of the first message including its length field, or 0 if the length field is
 * incomplete. */
static size_t message_bytes(struct bytes input)
{
    return input.size < SHUFFLE_SECURE_LENGTH_BYTES
                   ? 0
                   : SHUFFLE_SECURE_LENGTH_BYTES + ((size_t)input.data[0] << 8 | input.data[1]);
}

/* Appends up to `bytes` of the input to the incomplete message. */
static void add_to_partial(struct shuffle_secure *s, size_t bytes)
{
    bytes = MIN(bytes, s->rest.size);
    block_append(s->partial, bytes_of(s->rest.data, bytes));
    s->rest = bytes_skip(s->rest, bytes);
}

/* Adds new input to the partly received message, up to the end of that message. */
static void fill_partial(struct shuffle_secure *s)
{
    if (s->partial->size < SHUFFLE_SECURE_LENGTH_BYTES) {
        add_to_partial(s, SHUFFLE_SECURE_LENGTH_BYTES - s->partial->size);
    }
    if (s->partial->size >= SHUFFLE_SECURE_LENGTH_BYTES) {
        add_to_partial(s, message_bytes(block_bytes(s->partial)) - s->partial->size);
    }
}

/* Finds the next message, without its length field. Returns false if it is still incomplete. The
 * length is not authenticated, so it can have any value, including 0. */
static bool next_message(struct shuffle_secure *s, struct bytes *message)
{
    struct bytes input = s->rest;
    size_t bytes;

    if (s->partial != NULL) {
        fill_partial(s);
        input = block_bytes(s->partial);
    }
    bytes = message_bytes(input);
    if (bytes == 0 || bytes > input.size) {
        return false;
    }
    *message = bytes_skip(bytes_of(input.data, bytes), SHUFFLE_SECURE_LENGTH_BYTES);
    return true;
}

/* Discards a message that has been decrypted. */
static void drop_message(struct shuffle_secure *s, struct bytes message)
{
    if (s->partial != NULL) {
        block_free(s->partial);
        s->partial = NULL;
    } else {
        s->rest = bytes_skip(s->rest, SHUFFLE_SECURE_LENGTH_BYTES + message.size);
    }
}

/* If the input ends with an incomplete message, copies that message to `partial`. */
static enum shuffle_secure_status keep_rest(struct shuffle_secure *s, struct block_pool *blocks)
{
    if (s->rest.size > 0 && s->partial == NULL) {
        size_t bytes = message_bytes(s->rest);

        s->partial = block_new(blocks, bytes == 0 ? LONGEST_BYTES : bytes);
        if (s->partial == NULL) {
            return SHUFFLE_SECURE_NO_MEMORY;
        }
        add_to_partial(s, s->rest.size);
    }
    return SHUFFLE_SECURE_MORE;
}

static void on_empty_message(struct shuffle_secure *s)
{
    if (s->has_received_offer && s->has_sent_offer && !s->in.is_aegis) {
        shuffle_noise_switch_to_aegis(&s->in);
    }
    s->has_received_offer = true;
}

/* Decrypts as many messages as fit into `at`. Returns the size of the plaintext, or SIZE_MAX if a
 * message is invalid. */
static size_t decrypt(struct shuffle_secure *s, uint8_t *at, size_t room)
{
    struct bytes message;
    size_t size = 0;

    while (next_message(s, &message)) {
        size_t tag = shuffle_noise_tag_bytes(&s->in);
        size_t plain;

        if (message.size < tag) {
            return SIZE_MAX;
        }
        plain = message.size - tag;
        if (plain > room - size) {
            return size;
        }
        if (!shuffle_noise_decrypt(&s->in, message, at + size)) {
            return SIZE_MAX;
        }
        drop_message(s, message);
        size += plain;
        if (plain == 0) {
            on_empty_message(s);
        }
        /* A sender encrypts the head of a frame with an alias separately. The inbox may now find a
         * place for the rest of that frame, which saves a copy. */
        if (plain == BLOCK_OWN_BYTES) {
            return size;
        }
    }
    return size;
}

enum shuffle_secure_status shuffle_secure_next(
        struct shuffle_secure *s, struct inbox *in, uint8_t *buffer, struct block_pool *blocks)
{
    size_t room = 0;
    uint8_t *at;
    size_t size = 0;

    if (!s->is_ready) {
        return continue_handshake(s, blocks);
    }
    at = inbox_room(in, &room);
    if (at != NULL) {
        size = decrypt(s, at, room);
    }
    if (size == 0) {
        at = buffer;
        size = decrypt(s, at, SHUFFLE_SECURE_BUFFER_BYTES);
    }
    if (size == SIZE_MAX) {
        return fail_session(s, SHUFFLE_DROP_FORGED);
    }
    if (size == 0) {
        return keep_rest(s, blocks);
    }
    inbox_feed(in, bytes_of(at, size));
    return SHUFFLE_SECURE_FED;
}

size_t shuffle_secure_held_bytes(const struct shuffle_secure *s)
{
    return s->is_ready && s->partial != NULL ? s->partial->size : 0;
}

/* --- output --- */

static void put_message(struct shuffle_secure *s, struct block *b, struct bytes plain)
{
    size_t size = plain.size + shuffle_noise_tag_bytes(&s->out);
    struct writer w = writer_of(block_end(b), SHUFFLE_SECURE_LENGTH_BYTES);

    block_grow(b, SHUFFLE_SECURE_LENGTH_BYTES + size);
    write_length(&w, size);
    shuffle_noise_encrypt(&s->out, plain, w.data + w.size);
}

/* Writes the empty messages that negotiate the cipher (see secure.h), if any are due. The first
 * offers AEGIS. The second announces the switch to AEGIS, after both nodes have offered it. */
static void negotiate(struct shuffle_secure *s, struct block *b)
{
    if (!s->has_sent_offer && s->permits_aegis && shuffle_noise_has_aegis()) {
        put_message(s, b, bytes_text(""));
        s->has_sent_offer = true;
    }
    if (s->has_sent_offer && s->has_received_offer && !s->out.is_aegis) {
        put_message(s, b, bytes_text(""));
        shuffle_noise_switch_to_aegis(&s->out);
    }
}

const char *shuffle_secure_cipher_name(const struct shuffle_secure *s)
{
    if (s == NULL) {
        return "none";
    }
    return s->has_sent_offer && s->has_received_offer ? "aegis128l" : "chacha20poly1305";
}

/* Encrypts as much of `piece` as fits into `b`, and returns the number of plaintext bytes used. */
static size_t encrypt_piece(struct shuffle_secure *s, struct block *b, struct bytes piece)
{
    const size_t extra = SHUFFLE_SECURE_LENGTH_BYTES + shuffle_noise_tag_bytes(&s->out);
    size_t done = 0;

    while (done < piece.size && block_room(b) > extra) {
        size_t plain =
                MIN(MIN(piece.size - done, block_room(b) - extra), SHUFFLE_SECURE_PLAIN_BYTES);

        put_message(s, b, bytes_of(piece.data + done, plain));
        done += plain;
    }
    return done;
}

static void encrypt_outbox(struct shuffle_secure *s, struct outbox *out, struct block *b)
{
    struct bytes pieces[PIECES_MAX];
    size_t count = outbox_gather(out, pieces, PIECES_MAX, block_room(b));
    size_t done = 0;

    for (size_t i = 0; i < count; i++) {
        size_t bytes = encrypt_piece(s, b, pieces[i]);

        done += bytes;
        if (bytes < pieces[i].size) {
            break;
        }
    }
    outbox_advance(out, done);
}

struct bytes shuffle_secure_output(struct shuffle_secure *s, struct outbox *out, size_t bytes_max,
        struct block_pool *blocks, struct block_pool *reserved)
{
    if (s->unsent_ciphertext == NULL && s->is_ready && !outbox_is_empty(out)) {
        size_t wanted =
                MIN(out->queued_bytes + SMALL_OUTPUT_BYTES / 2, SHUFFLE_SECURE_OUTPUT_BYTES);

        wanted = MIN(wanted, bytes_max);
        s->unsent_ciphertext = wanted <= SMALL_OUTPUT_BYTES ? NULL : block_new(blocks, wanted);
        if (s->unsent_ciphertext == NULL) {
            s->unsent_ciphertext = block_new(reserved, SMALL_OUTPUT_BYTES);
        }
        s->is_starved = s->unsent_ciphertext == NULL;
        if (s->unsent_ciphertext != NULL) {
            negotiate(s, s->unsent_ciphertext);
            encrypt_outbox(s, out, s->unsent_ciphertext);
        }
    }
    return s->unsent_ciphertext == NULL ? bytes_of(NULL, 0) : block_bytes(s->unsent_ciphertext);
}

void shuffle_secure_advance(struct shuffle_secure *s, size_t bytes)
{
    block_skip(s->unsent_ciphertext, bytes);
    if (s->unsent_ciphertext->size == 0) {
        block_free(s->unsent_ciphertext);
        s->unsent_ciphertext = NULL;
    }
}

bool shuffle_secure_has_output(const struct shuffle_secure *s, const struct outbox *out)
{
    return s->unsent_ciphertext != NULL || (s->is_ready && !outbox_is_empty(out));
}
