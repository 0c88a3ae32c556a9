/* A streaming count among peers that come and go. docs/learn/peers.md explains each part.
 *
 * Once a second, each copy of this program divides some words among its peers, and sends a barrier
 * after them. It then prints how many words it has received from each peer before that barrier.
 *
 * usage: count [PEERS]
 *
 * The first round begins when PEERS copies are running, including this one. The default is 1. */
#define _POSIX_C_SOURCE 200809L

#include <inttypes.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <weft.h>

enum {
    PEERS_MAX = 100,
    WORDS_PER_ROUND = 1000,
    ROUND_MS = 1000,
    SEND_TIMEOUT_MS = 250,
    START_TIMEOUT_MS = 30000,
    STOP_TIMEOUT_MS = 5000
};

/* What has arrived from one sender between two of its barriers. */
struct tally {
    uint64_t words;
    bool has_gap;
};

struct sender {
    uint64_t node;
    uint64_t last_used; /* The latest round in which this entry was looked up. */
    uint64_t barrier; /* The number of the sender's latest barrier. */
    struct tally before_barrier;
    struct tally after_barrier;
};

struct counter {
    struct weft_peers *peers;
    uint64_t round; /* Each round has one barrier, which carries this number. */
    uint64_t nodes[PEERS_MAX]; /* The peers of this round, including the local node. */
    size_t node_count;
    struct sender senders[2 * PEERS_MAX]; /* This leaves room for peers that have just left. */
};

static void print_error(const struct counter *counter)
{
    fprintf(stderr, "count: %s\n", weft_peers_error(counter->peers));
}

static void require_ok(const struct counter *counter, int result)
{
    if (result != WEFT_OK) {
        print_error(counter);
        exit(EXIT_FAILURE);
    }
}

/* --- sending --- */

static void list_peers(struct counter *counter)
{
    weft_peers_set_timeout(counter->peers, -1);
    require_ok(counter,
            weft_peers_list(counter->peers, 1, counter->nodes, PEERS_MAX, &counter->node_count));
}

/* Sends a node its share of the words, which stand in for real input. */
static bool send_words(const struct counter *counter, uint64_t node)
{
    for (int i = 0; i < WORDS_PER_ROUND; i++) {
        char word[32];

        snprintf(word, sizeof(word), "word-%d", i);
        if (weft_peers_owner(counter->nodes, counter->node_count, word, strlen(word)) != node) {
            continue;
        }
        if (weft_peers_send_to(counter->peers, node, word, strlen(word)) != WEFT_OK) {
            print_error(counter);
            return false;
        }
    }
    return true;
}

/* A peer that has missed a word gets no barrier, so it cannot take this round for complete. */
static void send_round(const struct counter *counter)
{
    struct weft_barrier barrier = {.checkpoint = counter->round};
    uint64_t reached[PEERS_MAX];
    size_t count = 0;

    weft_peers_set_timeout(counter->peers, SEND_TIMEOUT_MS);
    for (size_t i = 0; i < counter->node_count; i++) {
        if (send_words(counter, counter->nodes[i])) {
            reached[count++] = counter->nodes[i];
        }
    }
    if (weft_peers_fan_out_barrier(counter->peers, reached, count, &barrier, NULL) != WEFT_OK) {
        print_error(counter);
    }
}

/* --- counting --- */

/* Returns the entry of a node. A new node replaces the least recently used entry. */
static struct sender *find_sender(struct counter *counter, uint64_t node)
{
    struct sender *oldest = &counter->senders[0];

    for (size_t i = 0; i < sizeof(counter->senders) / sizeof(*oldest); i++) {
        struct sender *sender = &counter->senders[i];

        if (sender->node == node) {
            sender->last_used = counter->round;
            return sender;
        }
        if (sender->last_used < oldest->last_used) {
            oldest = sender;
        }
    }
    *oldest = (struct sender){.node = node, .last_used = counter->round};
    return oldest;
}

static void count_message(struct counter *counter, const struct weft_message *message)
{
    struct sender *sender = find_sender(counter, message->from);

    switch (message->kind) {
    case WEFT_MESSAGE_RECORD:
        sender->after_barrier.words++;
        break;
    case WEFT_MESSAGE_BARRIER:
        /* After a skipped barrier, the tally may include a part of an earlier round. */
        if (message->barrier.checkpoint != sender->barrier + 1) {
            sender->after_barrier.has_gap = true;
        }
        sender->barrier = message->barrier.checkpoint;
        sender->before_barrier = sender->after_barrier;
        sender->after_barrier = (struct tally){0};
        break;
    case WEFT_MESSAGE_LOST:
        sender->after_barrier.has_gap = true;
        fprintf(stderr, "count: words from node %" PRIu64 " may be missing: %.*s\n", message->from,
                (int)message->record.size, message->record.data);
        break;
    case WEFT_MESSAGE_RESET:
        fprintf(stderr, "count: the stream to node %" PRIu64 " has broken: %.*s\n", message->from,
                (int)message->record.size, message->record.data);
        break;
    case WEFT_MESSAGE_JOINED:
        fprintf(stderr, "count: node %" PRIu64 " has joined\n", message->from);
        break;
    case WEFT_MESSAGE_LEFT:
        fprintf(stderr, "count: node %" PRIu64 " has left\n", message->from);
        break;
    }
}

/* --- rounds --- */

/* A round is complete if its barrier has arrived from every peer, with no gap before it. */
static void print_round(struct counter *counter)
{
    size_t complete = 0;

    printf("barrier %" PRIu64 ":", counter->round);
    for (size_t i = 0; i < counter->node_count; i++) {
        const struct sender *sender = find_sender(counter, counter->nodes[i]);

        if (sender->barrier != counter->round) {
            printf(" no barrier from node %" PRIu64 ",", sender->node);
        } else if (sender->before_barrier.has_gap) {
            printf(" a gap from node %" PRIu64 ",", sender->node);
        } else {
            printf(" %" PRIu64 " from node %" PRIu64 ",", sender->before_barrier.words,
                    sender->node);
            complete++;
        }
    }
    printf(" %s\n", complete == counter->node_count ? "complete" : "given up");
    if (fflush(stdout) != 0) {
        perror("count: cannot print");
        exit(EXIT_FAILURE);
    }
}

static int64_t now_ms(void)
{
    struct timespec now;

    if (clock_gettime(CLOCK_MONOTONIC, &now) != 0) {
        perror("count: cannot read the clock");
        exit(EXIT_FAILURE);
    }
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Receives until the time is up or a peer has begun a later round. Returns the next round. */
static uint64_t receive_round(struct counter *counter)
{
    int64_t deadline_ms = now_ms() + ROUND_MS;

    for (int64_t left_ms = ROUND_MS; left_ms > 0; left_ms = deadline_ms - now_ms()) {
        struct weft_message message;
        int result;

        weft_peers_set_timeout(counter->peers, (int)left_ms);
        result = weft_peers_recv(counter->peers, &message);
        if (result == WEFT_AGAIN) {
            break;
        }
        require_ok(counter, result);
        if (message.kind == WEFT_MESSAGE_BARRIER && message.barrier.checkpoint > counter->round) {
            print_round(counter);
            count_message(counter, &message);
            return message.barrier.checkpoint;
        }
        count_message(counter, &message);
    }
    print_round(counter);
    return counter->round + 1;
}

/* --- starting and stopping --- */

/* NOLINTNEXTLINE(cppcoreguidelines-*): a signal handler can reach only a global variable. */
static volatile sig_atomic_t is_stopping;

static void on_signal(int number)
{
    (void)number;
    is_stopping = 1;
}

/* A node in another container may start later than this program. */
static void wait_for_node(void)
{
    struct weft_node *node = weft_node_open(NULL);

    weft_node_set_timeout(node, START_TIMEOUT_MS);
    if (weft_node_wait(node) != WEFT_OK) {
        fprintf(stderr, "count: %s\n", weft_node_error(node));
        exit(EXIT_FAILURE);
    }
    weft_node_close(node);
}

/* A copy that began before it has met the others would own every word. */
static void wait_for_peers(struct counter *counter, size_t wanted)
{
    weft_peers_set_timeout(counter->peers, ROUND_MS);
    while (!is_stopping) {
        int result = weft_peers_list(
                counter->peers, wanted, counter->nodes, PEERS_MAX, &counter->node_count);

        if (result != WEFT_AGAIN) {
            require_ok(counter, result);
            return;
        }
        fprintf(stderr, "count: waiting until %zu copies are running\n", wanted);
    }
}

/* Leaves the list of peers, and receives the words that are still on their way. */
static void leave(struct counter *counter)
{
    struct weft_message message;
    int result;

    weft_peers_set_timeout(counter->peers, STOP_TIMEOUT_MS);
    require_ok(counter, weft_peers_leave(counter->peers));
    while ((result = weft_peers_recv(counter->peers, &message)) != WEFT_END) {
        require_ok(counter, result);
        count_message(counter, &message);
    }
    /* The flush also fails if a peer was lost earlier, which is no failure of this program. */
    if (weft_peers_flush(counter->peers) != WEFT_OK) {
        print_error(counter);
    }
}

static size_t parse_peer_count(int argc, char **argv)
{
    char *end;
    unsigned long count = strtoul(argc > 1 ? argv[1] : "1", &end, 10);

    if (argc > 2 || *end != '\0' || count < 1 || count > PEERS_MAX) {
        fprintf(stderr, "usage: count [PEERS], where PEERS is between 1 and %d\n", PEERS_MAX);
        exit(EXIT_FAILURE);
    }
    return count;
}

int main(int argc, char **argv)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    struct counter counter = {.round = 1};
    size_t wanted = parse_peer_count(argc, argv);

    wait_for_node();
    if (sigaction(SIGINT, &action, NULL) != 0 || sigaction(SIGTERM, &action, NULL) != 0) {
        perror("count: cannot handle signals");
        return EXIT_FAILURE;
    }
    counter.peers = weft_peers_open_with(NULL, "count", WEFT_PEERS_WATCH | WEFT_PEERS_PACE);
    wait_for_peers(&counter, wanted);
    while (!is_stopping) {
        list_peers(&counter);
        send_round(&counter);
        counter.round = receive_round(&counter);
    }
    leave(&counter);
    weft_peers_close(counter.peers);
    return EXIT_SUCCESS;
}
