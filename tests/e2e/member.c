/* A member of a group, for tests/e2e/libraries/groups_test.py.
 *
 *     member SOCKET GROUP SIZE STEP...
 *
 * It joins, performs the steps, and prints a line for each. Every record carries its round and its
 * position, so the program fails if one is lost, repeated, late or early. */
#include <inttypes.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <weft.h>

struct head {
    uint64_t round;
    uint64_t position;
};

struct member {
    struct weft_group *group;
    uint64_t round; /* The number of barriers that the member has passed. */
    uint64_t sent[WEFT_GROUP_SIZE_MAX];
    uint64_t received[WEFT_GROUP_SIZE_MAX];
    uint64_t received_bytes;
    bool is_polling;
    bool rejects;
    bool replies;
    char record[WEFT_GROUP_RECORD_MAX + 1];
};

static int on_record(void *context, uint32_t from, const struct weft_record *record)
{
    struct member *m = context;
    struct head head;

    memcpy(&head, record->data, sizeof(head));
    if (head.round != m->round || head.position != m->received[from]++) {
        printf("record %" PRIu64 " of round %" PRIu64 " is out of place\n", head.position,
                head.round);
        exit(2);
    }
    m->received_bytes += record->size;
    if (m->replies && weft_group_send_to(m->group, from, &head, sizeof(head)) == WEFT_OK) {
        exit(2);
    }
    return m->rejects ? 7 : 0;
}

static int on_event(void *context, const struct weft_event *event)
{
    (void)context;
    printf("waiting: %s\n", event->text);
    return 0;
}

/* Returns true if the call must be repeated, and exits if it has failed. */
static bool is_pending(const struct member *m, int rc)
{
    if (rc == WEFT_AGAIN && m->is_polling) {
        struct weft_poll what = weft_group_poll(m->group);

        (void)poll(&(struct pollfd){what.fd, what.events, 0}, 1, -1);
        (void)weft_group_advance(m->group);
        return true;
    }
    if (rc != WEFT_OK) {
        printf("%s: %s\n", rc == WEFT_AGAIN ? "timeout" : "error", weft_group_error(m->group));
        weft_group_close(m->group);
        exit(1);
    }
    return false;
}

static void send_one(struct member *m, uint32_t rank, size_t size)
{
    const struct head head = {m->round, m->sent[rank == WEFT_ALL ? 0 : rank]};

    memcpy(m->record, &head, sizeof(head));
    while (is_pending(m, weft_group_send_to(m->group, rank, m->record, size))) {
    }
    for (uint32_t i = 0; i < weft_group_size(m->group); i++) {
        m->sent[i] += rank == WEFT_ALL || rank == i ? 1 : 0;
    }
}

/* Sends `count` records to each member, either one by one or to all at once. */
static void send_records(struct member *m, bool is_broadcast, const char *arguments)
{
    char *rest;
    uint64_t count = strtoull(arguments, &rest, 10);
    size_t size = strtoul(rest + 1, NULL, 10);

    for (uint64_t i = 0; i < count; i++) {
        for (uint32_t rank = 0; rank < (is_broadcast ? 1 : weft_group_size(m->group)); rank++) {
            send_one(m, is_broadcast ? WEFT_ALL : rank, size);
        }
    }
}

static void pass_barrier(struct member *m, uint64_t id)
{
    while (is_pending(m, weft_group_barrier(m->group, id))) {
    }
    printf("barrier %" PRIu64 ": %" PRIu64 " bytes\n", id, m->received_bytes);
    m->round++;
    m->received_bytes = 0;
}

static void join(struct member *m)
{
    uint32_t rank;

    while (is_pending(m, weft_group_join(m->group))) {
    }
    rank = weft_group_rank(m->group);
    printf("joined: rank %" PRIu32 " on node %" PRIu64 "\n", rank, weft_group_node(m->group, rank));
}

static void try_invalid_calls(struct member *m)
{
    if (weft_group_send_to(m->group, weft_group_size(m->group), m->record, 16) == WEFT_ERROR) {
        printf("refused: %s\n", weft_group_error(m->group));
    }
    if (weft_group_send(m->group, m->record, sizeof(m->record), "key", 3) == WEFT_ERROR) {
        printf("refused: %s\n", weft_group_error(m->group));
    }
}

/* Returns the rest of the step if it begins with the word, and otherwise NULL. */
static const char *after(const char *step, const char *word)
{
    return strncmp(step, word, strlen(word)) == 0 ? step + strlen(word) : NULL;
}

static void perform(struct member *m, const char *step)
{
    if (after(step, "join") != NULL) {
        join(m);
    } else if (after(step, "each=") != NULL) {
        send_records(m, false, after(step, "each="));
    } else if (after(step, "all=") != NULL) {
        send_records(m, true, after(step, "all="));
    } else if (after(step, "barrier=") != NULL) {
        pass_barrier(m, strtoull(after(step, "barrier="), NULL, 10));
    } else if (after(step, "timeout=") != NULL) {
        weft_group_set_timeout(m->group, (int)strtol(after(step, "timeout="), NULL, 10));
    } else if (after(step, "poll") != NULL) {
        weft_group_set_timeout(m->group, 0);
        m->is_polling = true;
    } else if (after(step, "compute") != NULL) {
        printf("computing\n");
        (void)getchar();
    } else if (after(step, "invalid") != NULL) {
        try_invalid_calls(m);
    } else if (after(step, "finish") != NULL) {
        while (is_pending(m, weft_group_finish(m->group))) {
        }
        printf("finished\n");
    } else {
        m->rejects = strcmp(step, "reject") == 0;
        m->replies = strcmp(step, "reply") == 0;
    }
}

int main(int argc, char **argv)
{
    static struct member m;

    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    m.group =
            weft_group_open(argv[1], argv[2], (uint32_t)strtoul(argv[3], NULL, 10), on_record, &m);
    weft_group_on_event(m.group, on_event, NULL);
    for (int i = 4; i < argc; i++) {
        perform(&m, argv[i]);
    }
    weft_group_close(m.group);
    return 0;
}
