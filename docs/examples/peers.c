/* Publishes a KV entry, shuffles records to the same program on the other nodes, and takes a
 * checkpoint. After `./dev build`, start the nodes of conf/a.ini, b.ini and c.ini, and run:
 *
 *     cc docs/examples/peers.c -o peers -pthread -I clients/c \
 *         -L build/release -lweft -Wl,-rpath,"$PWD/build/release"
 *     for node in a b c; do ./peers 3 /tmp/weft-$node.sock & done */
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <weft.h>

enum {
    RECORDS = 1000,
    ATTEMPTS_MAX = 100
};

static void fail(const char *reason)
{
    fprintf(stderr, "peers: %s\n", reason);
    exit(1);
}

/* Sources and checkpoints wait for the sink, so it is read in a thread of its own. */
static void *receive(void *sink)
{
    struct weft_record record;
    int count = 0;
    int rc;

    while ((rc = weft_sink_next(sink, &record)) == WEFT_OK) {
        count++;
    }
    if (rc != WEFT_END) {
        fail(weft_sink_error(sink));
    }
    printf("received %d records\n", count);
    return NULL;
}

static int on_event(void *covered, const struct weft_event *event)
{
    if (event->type == WEFT_WAITING) {
        fprintf(stderr, "peers: %s\n", event->text);
    } else if (event->type == WEFT_COMMITTED && event->records != WEFT_NO_MARK) {
        *(uint64_t *)covered = event->records;
    }
    return 0;
}

int main(int argc, char **argv)
{
    long nodes = argc > 1 ? strtol(argv[1], NULL, 10) : 0;
    const char *path = argc > 2 ? argv[2] : NULL;
    struct weft_node *node = weft_node_open(path);
    struct weft_source *source;
    struct weft_sink *sink;
    uint64_t covered = 0;
    pthread_t receiver;

    if (nodes < 1) {
        fail("usage: peers NODES [SOCKET]");
    }
    if (weft_node_set(node, "peers/stage", "numbers") != WEFT_OK) {
        fail(weft_node_error(node));
    }
    sink = weft_sink_open(path, "numbers", (uint32_t)nodes);
    if (pthread_create(&receiver, NULL, receive, sink) != 0) {
        fail("cannot start a thread");
    }

    /* Each record is its own key, so equal numbers from all nodes meet at one sink. */
    source = weft_source_open(path, "numbers", (uint32_t)nodes);
    weft_source_on_event(source, on_event, &covered);
    for (int i = 0; i < RECORDS; i++) {
        char text[16];

        weft_source_send(source, text, (size_t)snprintf(text, sizeof(text), "%d", i));
    }

    /* A checkpoint covers only the records that the node has read. Flush the buffer first, and
     * try again if the node was behind. The flush also reports any error of the calls above. */
    if (weft_source_flush(source) != WEFT_OK) {
        fail(weft_source_error(source));
    }
    for (int attempt = 0; covered < RECORDS; attempt++) {
        if (attempt == ATTEMPTS_MAX) {
            fail("no checkpoint has covered all records");
        }
        if (weft_node_checkpoint(node) == NULL) {
            fail(weft_node_error(node));
        }
        if (weft_source_advance(source) != WEFT_OK) {
            fail(weft_source_error(source));
        }
    }
    printf("a checkpoint covers %" PRIu64 " records of this source\n", covered);

    if (weft_source_finish(source) != WEFT_OK) {
        fail(weft_source_error(source));
    }
    pthread_join(receiver, NULL);
    weft_source_close(source);
    weft_sink_close(sink);
    weft_node_close(node);
    return 0;
}
