/* The handshake and its ciphers, against the vector that the implementations cacophony
 * and snow publish for Noise_NNpsk0_25519_ChaChaPoly_SHA256. */
#include "base/macros.h"
#include "shuffle/link/noise.h"

#include <sodium.h>
#include "tests/cmocka.h"
#include "tests/unit/hex.h"

enum {
    MESSAGE_BYTES = 128,
};

static size_t from_hex(const char *hex, uint8_t *bytes)
{
    return hex_decode(hex, bytes, strlen(hex) / 2).size;
}

static const char prologue[] = "John Galt";
static const char psk[] = "This is my Austrian perspective!";

static const struct {
    const char *payload;
    const char *message;
} vector[] = {
        {"4c756477696720766f6e204d69736573", "ca35def5ae56cec33dc2036731ab14896"
                                             "bc4c75dbb07a61f879f8e3afa4c7944"
                                             "79b962b8aff8485742ac32f905ba45369"
                                             "e2465fb59e138a93d67a0d1266b6a54"},
        {"4d757272617920526f746862617264", "95ebc60d2b1fa672c1f46a8aa265ef51bfe"
                                           "38e7ccb39ec5be34069f144808843"
                                           "d6062704d5a9c422a8e834423f8c1feada7"
                                           "e8d0d910a1a2cd030fb584221e3"},
        {"462e20412e20486179656b", "e632c3763d7669067383433197a3baddf146e9e70ad4b4e9e59e0f"},
        {"4361726c204d656e676572", "64c6bee32ea91c8474bb4c21d7a700109ad45af77b29764ba5eb1e"},
        {"4a65616e2d426170746973746520536179",
                "e2fa0bed0603b62d3ccac2ecabbf3fe33f3e86514909b323361626266cb247"
                "1cc8"},
        {"457567656e2042f6686d20766f6e2042617765726b",
                "0c01dc9cec1fe4ddd692e8dd32188aa351088dc91183639a53b57aa4692b5e"
                "bd"
                "ef8b8ca111"},
};

static void begin(struct shuffle_noise *n, const char *ephemeral_hex)
{
    uint8_t ephemeral[SHUFFLE_NOISE_KEY_BYTES];

    (void)from_hex(ephemeral_hex, ephemeral);
    shuffle_noise_begin(n, (const uint8_t *)psk, bytes_text(prologue), ephemeral);
}

static void begin_both(struct shuffle_noise *a, struct shuffle_noise *b)
{
    begin(a, "893e28b9dc6ca8d611ab664754b8ceb7bac5117349a4439a6b0569da977c464a");
    begin(b, "bbdb4cdbd309f1a1f2e1456967fe288cadd6f712d65dc7b7793d5e63da6b375b");
}

static void expect(size_t row, const uint8_t *message, const uint8_t *payload)
{
    uint8_t wanted[MESSAGE_BYTES];

    assert_memory_equal(message, wanted, from_hex(vector[row].message, wanted));
    assert_memory_equal(payload, wanted, from_hex(vector[row].payload, wanted));
}

TEST(the_published_vector_is_reproduced)
{
    struct shuffle_noise a;
    struct shuffle_noise b;
    struct shuffle_noise_cipher ciphers[2][2];
    uint8_t plain[MESSAGE_BYTES];
    uint8_t message[MESSAGE_BYTES];
    uint8_t read[MESSAGE_BYTES];
    size_t size;

    begin_both(&a, &b);
    size = from_hex(vector[0].payload, plain);
    assert_true(shuffle_noise_write(&a, bytes_of(plain, size), message));
    assert_true(
            shuffle_noise_read(&b, bytes_of(message, size + SHUFFLE_NOISE_HANDSHAKE_BYTES), read));
    expect(0, message, read);
    size = from_hex(vector[1].payload, plain);
    assert_true(shuffle_noise_write(&b, bytes_of(plain, size), message));
    assert_true(
            shuffle_noise_read(&a, bytes_of(message, size + SHUFFLE_NOISE_HANDSHAKE_BYTES), read));
    expect(1, message, read);
    shuffle_noise_split(&a, &ciphers[0][0], &ciphers[0][1]);
    shuffle_noise_split(&b, &ciphers[1][0], &ciphers[1][1]);
    for (size_t i = 2; i < COUNT_OF(vector); i++) {
        size_t sender = i % 2;

        size = from_hex(vector[i].payload, plain);
        shuffle_noise_encrypt(&ciphers[sender][sender], bytes_of(plain, size), message);
        assert_true(shuffle_noise_decrypt(&ciphers[1 - sender][sender],
                bytes_of(message, size + SHUFFLE_NOISE_TAG_BYTES), read));
        expect(i, message, read);
    }
}

TEST(every_changed_bit_of_a_handshake_is_noticed)
{
    uint8_t message[SHUFFLE_NOISE_HANDSHAKE_BYTES];
    uint8_t none;

    for (size_t bit = 0; bit < 8 * sizeof(message); bit++) {
        struct shuffle_noise a;
        struct shuffle_noise b;

        begin_both(&a, &b);
        assert_true(shuffle_noise_write(&a, bytes_of(NULL, 0), message));
        message[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_false(shuffle_noise_read(&b, bytes_of(message, sizeof(message)), &none));
    }
}

TEST(another_key_or_prologue_is_refused)
{
    uint8_t message[SHUFFLE_NOISE_HANDSHAKE_BYTES];
    uint8_t key[SHUFFLE_NOISE_KEY_BYTES];
    struct shuffle_noise a;
    struct shuffle_noise b;
    uint8_t none;

    begin_both(&a, &b);
    assert_true(shuffle_noise_write(&a, bytes_of(NULL, 0), message));
    memcpy(key, psk, sizeof(key));
    shuffle_noise_begin(&b, key, bytes_text("John Gald"), key);
    assert_false(shuffle_noise_read(&b, bytes_of(message, sizeof(message)), &none));
    key[31]++;
    shuffle_noise_begin(&b, key, bytes_text(prologue), key);
    assert_false(shuffle_noise_read(&b, bytes_of(message, sizeof(message)), &none));
}

TEST(a_cipher_changes_its_key_after_its_volume)
{
    struct shuffle_noise_cipher out = {.key = {1}};
    struct shuffle_noise_cipher in = out;
    uint8_t message[1 + SHUFFLE_AEGIS_TAG_BYTES];
    struct bytes sealed;
    uint8_t read;

    assert_true(sodium_init() >= 0);
    if (getenv("NEEDS_AEGIS") != NULL) {
        shuffle_noise_switch_to_aegis(&out);
        shuffle_noise_switch_to_aegis(&in);
    }
    sealed = bytes_of(message, 1 + shuffle_noise_tag_bytes(&out));
    for (int i = 0; i <= 2 * SHUFFLE_NOISE_REKEY_MESSAGES; i++) {
        const struct shuffle_noise_cipher before = out;
        bool is_due = i > 0 && i % SHUFFLE_NOISE_REKEY_MESSAGES == 0;
        uint8_t byte = (uint8_t)i;

        shuffle_noise_encrypt(&out, bytes_of(&byte, 1), message);
        assert_true(shuffle_noise_decrypt(&in, sealed, &read));
        assert_int_equal(read, byte);
        assert_int_equal(memcmp(out.key, before.key, sizeof(out.key)) != 0, is_due);
        assert_int_equal(memcmp(out.aegis_key, before.aegis_key, sizeof(out.aegis_key)) != 0,
                is_due && out.is_aegis);
    }
    /* the same message again is out of order */
    assert_false(shuffle_noise_decrypt(&in, sealed, &read));
}
