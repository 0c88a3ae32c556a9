/* Weft's gossip core in virtual time, driven by lines on standard input.
 *
 * Nodes are numbered from 0 and hear only what they are given; what they send
 * is printed, and lost unless a later `receive` delivers it. Time passes only with
 * `pass`; the Syns of its gossip rounds are discarded.
 *
 *     start NODE NAME GENERATION ADDR     a node, in place of one of its number
 *     set NODE KEY VALUE   ttl NODE KEY VALUE
 *     del NODE KEY         delttl NODE KEY
 *     receive NODE FROM DATAGRAM          {"sent":[DATAGRAM...]}
 *     open NODE ADDR                      the same: a Syn to this address
 *     pass MS                             for all nodes
 *     state NODE                          {"members":[...]}
 *     read DATAGRAM                       {"message":{...}} or {"drop":"..."}
 *     recode DATAGRAM                     decoded, and encoded anew; null if
 *                                         it is refused
 *     forget                              all nodes
 *
 * Names, keys, values and datagrams are hexadecimal, "-" when empty. One JSON
 * object a line is answered. tests/interop/virtual/twin.rs is the same for a
 * real chitchat node, and tests/interop/differential.py compares the two. */
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "gossip/gossip.h"
#include "tests/interop/twin/twin_print.h"
#include "tests/unit/gossip/calls.h"

enum {
    NODES_MAX = 64,
    WORDS_MAX = 8,
    INTERVAL_MS = 1000,
    TOMBSTONE_GRACE_MS = 6000,
    DEAD_GRACE_MS = 20000,
};

struct twin {
    struct gossip *nodes[NODES_MAX];
    uint64_t round_ms[NODES_MAX];
    uint64_t now_ms;
    struct gossip_decoder decoder;
    struct gossip_encoder encoder;
    uint8_t *datagram;
};

/* The words of a line, in its own memory. */
struct words {
    char *word[WORDS_MAX];
    size_t count;
};

static void fail(const char *sentence, const char *word)
{
    fprintf(stderr, "twin: %s \"%s\"\n", sentence, word);
    exit(2);
}

static void *must(void *memory)
{
    if (memory == NULL) {
        fail("there is no memory", "");
    }
    return memory;
}

/* ---- words ------------------------------------------------------------- */

static struct words split(char *line)
{
    struct words words = {.count = 0};

    line[strcspn(line, "\n")] = '\0';
    for (char *word = strtok(line, " "); word != NULL; word = strtok(NULL, " ")) {
        if (words.count == WORDS_MAX) {
            fail("too many words before", word);
        }
        words.word[words.count++] = word;
    }
    return words;
}

static char *word_at(const struct words *words, size_t i)
{
    if (i >= words->count) {
        fail("a word is missing behind", words->word[0]);
    }
    return words->word[i];
}

static uint64_t number_at(const struct words *words, size_t i)
{
    uint64_t number;

    if (!bytes_to_u64(bytes_text(word_at(words, i)), &number)) {
        fail("not a number:", word_at(words, i));
    }
    return number;
}

static uint8_t nibble(const char *word, char digit)
{
    const char *digits = "0123456789abcdef";
    const char *found = digit != '\0' ? strchr(digits, digit) : NULL;

    if (found == NULL) {
        fail("not hexadecimal:", word);
        return 0;
    }
    return (uint8_t)(found - digits);
}

/* In place: two digits become one byte. */
static struct bytes bytes_at(const struct words *words, size_t i)
{
    char *word = word_at(words, i);
    uint8_t *bytes = (uint8_t *)word;
    size_t size = strlen(word) / 2;

    for (size_t at = 0; at < size; at++) {
        bytes[at] = (uint8_t)(nibble(word, word[2 * at]) << 4 | nibble(word, word[2 * at + 1]));
    }
    return bytes_of(bytes, size);
}

static struct addr addr_at(const struct words *words, size_t i)
{
    struct addr addr;

    if (!addr_parse(bytes_text(word_at(words, i)), &addr)) {
        fail("not an address:", word_at(words, i));
    }
    return addr;
}

static size_t place_at(const struct words *words, size_t i)
{
    uint64_t place = number_at(words, i);

    if (place >= NODES_MAX) {
        fail("no such node:", word_at(words, i));
    }
    return (size_t)place;
}

static struct gossip *node_at(const struct twin *twin, const struct words *w)
{
    struct gossip *g = twin->nodes[place_at(w, 1)];

    if (g == NULL) {
        fail("not started:", word_at(w, 1));
    }
    return g;
}

/* ---- nodes ------------------------------------------------------------- */

static void discard_actions(struct gossip *g)
{
    struct gossip_action action;

    while (gossip_next(g, &action)) {
        /* discarded */
    }
    gossip_check(g);
}

static void drop_node(struct twin *twin, size_t place)
{
    if (twin->nodes[place] != NULL) {
        gossip_close(twin->nodes[place]);
        free(twin->nodes[place]);
        twin->nodes[place] = NULL;
    }
}

static void run_round(struct twin *twin, size_t place)
{
    twin->round_ms[place] = twin->now_ms + INTERVAL_MS;
    gossip_tick(twin->nodes[place], twin->now_ms);
    discard_actions(twin->nodes[place]);
}

/* Where Weft is told to differ from chitchat, it is told not to: no floor under
 * the mean, no excuse for lateness. The threshold is none that a silence can
 * meet exactly, where the two round differently. */
static void start(struct twin *twin, const struct words *w)
{
    size_t place = place_at(w, 1);
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct gossip *g = must(calloc(1, sizeof(*g)));
    struct error err;

    o.cluster = bytes_text("twins");
    o.self = (struct gossip_id){
            .node_id = bytes_at(w, 2), .generation = number_at(w, 3), .addr = addr_at(w, 4)};
    o.phi.threshold = 4.7310718;
    o.phi.min_mean_ms = 0;
    o.late_intervals = 0;
    o.tombstone_grace_ms = TOMBSTONE_GRACE_MS;
    o.dead_grace_ms = DEAD_GRACE_MS;
    o.value_max_bytes = 65000;
    o.is_plain = true;
    o.seed = place;
    if (gossip_init(g, &o, twin->now_ms, &err) != 0) {
        fail(err.text, word_at(w, 0));
    }
    drop_node(twin, place);
    twin->nodes[place] = g;
    run_round(twin, place);
    puts("{}");
}

static size_t next_round(const struct twin *twin)
{
    size_t next = NODES_MAX;

    for (size_t i = 0; i < NODES_MAX; i++) {
        if (twin->nodes[i] != NULL &&
                (next == NODES_MAX || twin->round_ms[i] < twin->round_ms[next])) {
            next = i;
        }
    }
    return next;
}

/* chitchat judges in its rounds alone; so that deaths have the same times, this
 * core is not asked between them either. */
static void pass(struct twin *twin, const struct words *w)
{
    uint64_t until_ms = twin->now_ms + number_at(w, 1);
    size_t next;

    while ((next = next_round(twin)) < NODES_MAX && twin->round_ms[next] <= until_ms) {
        twin->now_ms = twin->round_ms[next];
        run_round(twin, next);
    }
    twin->now_ms = until_ms;
    puts("{}");
}

static void forget(struct twin *twin)
{
    for (size_t i = 0; i < NODES_MAX; i++) {
        drop_node(twin, i);
    }
}

static void answer_what_is_sent(struct gossip *g)
{
    struct gossip_action action;
    const char *comma = "";

    printf("{\"sent\":[");
    while (gossip_next(g, &action)) {
        if (action.kind == GOSSIP_SEND) {
            printf("%s", comma);
            twin_print_hex(action.datagram);
            comma = ",";
        }
    }
    puts("]}");
    gossip_check(g);
}

static void receive(struct twin *twin, const struct words *w)
{
    struct gossip *g = node_at(twin, w);
    struct addr from = addr_at(w, 2);

    gossip_receive(g, twin->now_ms, &from, bytes_at(w, 3));
    answer_what_is_sent(g);
}

static void open_exchange(struct twin *twin, const struct words *w)
{
    struct gossip *g = node_at(twin, w);
    struct addr to = addr_at(w, 2);

    gossip_test_send_syn(g, twin->now_ms, &to);
    answer_what_is_sent(g);
}

static void write_key(struct twin *twin, const struct words *w)
{
    struct gossip *g = node_at(twin, w);
    struct bytes key = bytes_at(w, 2);
    struct error err = {.text = ""};
    int code;

    if (strcmp(w->word[0], "set") == 0) {
        code = gossip_kv_set(g, key, bytes_at(w, 3), &err);
    } else if (strcmp(w->word[0], "ttl") == 0) {
        code = gossip_kv_set_with_ttl(g, twin->now_ms, key, bytes_at(w, 3), &err);
    } else if (strcmp(w->word[0], "del") == 0) {
        code = gossip_kv_delete(g, twin->now_ms, key, &err);
    } else {
        code = gossip_test_delete_after_ttl(g, twin->now_ms, key);
    }
    if (code != 0 && code != ERR_NOT_FOUND) { /* which chitchat ignores */
        fail(err.text, w->word[0]);
    }
    discard_actions(g);
    puts("{}");
}

/* ---- datagrams --------------------------------------------------------- */

static void encode_delta(struct gossip_encoder *e, const struct gossip_message *m)
{
    for (size_t i = 0; i < m->node_count; i++) {
        const struct gossip_node_delta *node = &m->nodes[i];

        if (!gossip_encode_node(e, &node->id, node->last_gc, node->from_excluded)) {
            fail("a node does not fit", "recode");
        }
        for (size_t k = 0; k < node->entry_count; k++) {
            if (!gossip_encode_entry(e, &m->entries[node->first_entry + k])) {
                fail("an entry does not fit", "recode");
            }
        }
        if (node->entry_count == 0 && node->max_version > 0 &&
                !gossip_encode_max_version(e, node->max_version)) {
            fail("a version does not fit", "recode");
        }
    }
}

static struct bytes encode(struct twin *twin, const struct gossip_message *m)
{
    struct gossip_encoder *e = &twin->encoder;

    gossip_encode_begin(e, m->version, m->type, m->cluster, twin->datagram);
    for (size_t i = 0; i < m->digest_count; i++) {
        if (!gossip_encode_digest_entry(e, &m->digest[i])) {
            fail("a line does not fit", "recode");
        }
    }
    if (m->type == GOSSIP_SYN_ACK || m->type == GOSSIP_ACK) {
        gossip_encode_delta(e);
        encode_delta(e, m);
    }
    return gossip_encode_finish(e);
}

static void recode(struct twin *twin, const struct words *w)
{
    struct gossip_message message;

    if (gossip_decode(&twin->decoder, bytes_at(w, 1), &message) != GOSSIP_DROP_NONE) {
        puts("{\"datagram\":null}");
        return;
    }
    printf("{\"datagram\":");
    twin_print_hex(encode(twin, &message));
    puts("}");
}

static void read_datagram(struct twin *twin, const struct words *w)
{
    struct gossip_message message;
    enum gossip_drop why = gossip_decode(&twin->decoder, bytes_at(w, 1), &message);

    if (why != GOSSIP_DROP_NONE) {
        printf("{\"drop\":\"%s\"}\n", gossip_drop_name(why));
        return;
    }
    twin_print_message(&message);
}

/* ---- the dialogue ------------------------------------------------------ */

typedef void command(struct twin *twin, const struct words *words);

static void forget_all(struct twin *twin, const struct words *words)
{
    (void)words;
    forget(twin);
    puts("{}");
}

static void state(struct twin *twin, const struct words *w)
{
    struct gossip *g = node_at(twin, w);

    gossip_update_clock(g, twin->now_ms);
    twin_print_state(g);
}

static const struct {
    const char *name;
    command *obey;
} commands[] = {
        {"start", start},
        {"set", write_key},
        {"ttl", write_key},
        {"del", write_key},
        {"delttl", write_key},
        {"receive", receive},
        {"open", open_exchange},
        {"pass", pass},
        {"state", state},
        {"read", read_datagram},
        {"recode", recode},
        {"forget", forget_all},
};

static void obey(struct twin *twin, char *line)
{
    struct words words = split(line);

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        if (words.count > 0 && strcmp(words.word[0], commands[i].name) == 0) {
            commands[i].obey(twin, &words);
            return;
        }
    }
    fail("unknown command", words.count > 0 ? words.word[0] : "");
}

int main(void)
{
    struct twin *twin = must(calloc(1, sizeof(*twin)));
    char *line = NULL;
    size_t capacity = 0;

    twin->datagram = must(malloc(GOSSIP_DATAGRAM_BYTES));
    gossip_decoder_init(&twin->decoder);
    gossip_encoder_init(&twin->encoder);
    while (getline(&line, &capacity, stdin) > 0) {
        obey(twin, line);
        fflush(stdout);
    }
    forget(twin);
    gossip_encoder_close(&twin->encoder);
    gossip_decoder_close(&twin->decoder);
    free(twin->datagram);
    free(twin);
    free(line);
    return 0;
}
