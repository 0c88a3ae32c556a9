/* Programs on libweft.so for c_test.py, which says what they must print.
 *
 *   client source SOCKET STAGE SINKS KEY_BYTES   lines of standard input; the key is their
 *                                                begin, or with 0 the whole line
 *   client hashed SOCKET STAGE SINKS [NAME]      sends lines of the form KEY<tab>RECORD
 *   client direct SOCKET STAGE NODE              sends the record `c` to that node
 *   client positions SOCKET STAGE TOTAL EVERY    sends numbers below TOTAL under a name, and
 *                                                sets a position after EVERY records
 *   client encoded SOCKET STAGE                  a sink that asks for the format WEFT_KEYED
 *   client sink SOCKET STAGE SOURCES             records, one after the other
 *   client sinks SOCKET STAGE...                 records of many sinks in one thread
 *   client full SOCKET STAGE BYTES               records until the source would wait
 *   client rare STAGE                            a record a second, and a child of a fork
 *   client committing STAGE                      records that count when they are committed
 *   client batches SOCKET STAGE SOURCES DIRECTORY FILE
 *                                                records into FILE, each once, whenever the
 *                                                program or its node is killed; $MAX_BYTES;
 *                                                SOURCES with a comma are names, and then
 *                                                $PARTITIONED selects partition 0/1
 *   client partition SOCKET STAGE DIRECTORY I N  records of a partition, and for each of them
 *                                                the partition and node that own it
 *   client worker SOCKET STAGE DIRECTORY FILE MAX  partition 0/1 after the number in FILE;
 *                                                waits for a byte of input after each batch
 *   client commits SOCKET STAGE alone|shared     runs the commands on standard input: send,
 *                                                advance, finish, and wait MILLISECONDS
 *   client threads SOCKET STAGE THREADS ROUNDS   threads that share a source, and wait for the
 *                                                commit of each record
 *   client members SOCKET                        how many, for each line of standard input
 *   client keys SOCKET                           sets, lists, watches and deletes */
#include <assert.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <weft.h>

enum {
    INPUT_BYTES = 1 << 20,
    STAGES_MAX = 8,
    THREADS_MAX = 64,
};

static int show_event(void *context, const struct weft_event *event)
{
    static const char *const names[] = {
            [WEFT_WAITING] = "waiting",
            [WEFT_MARK] = "mark",
            [WEFT_COMMITTED] = "committed",
            [WEFT_ABORTED] = "aborted",
            [WEFT_SOURCE_LOST] = "lost",
            [WEFT_CONFIRMED] = NULL,
    };

    (void)context;
    if (names[event->type] != NULL) {
        printf("%s %llu %llu %s\n", names[event->type], (unsigned long long)event->epoch,
                (unsigned long long)event->records, event->text == NULL ? "" : event->text);
        (void)fflush(stdout);
    }
    return 0;
}

static int fail(const char *reason)
{
    printf("error %s\n", reason);
    return 1;
}

/* --- a source in an event loop, beside standard input --- */

struct input {
    char text[INPUT_BYTES];
    size_t size;
    int is_open;
};

static void read_input(struct input *in)
{
    ssize_t got = read(STDIN_FILENO, in->text + in->size, sizeof(in->text) - in->size);

    assert(got >= 0);
    in->size += (size_t)got;
    in->is_open = got > 0;
}

/* Sends whole lines until the source would wait. */
static int send_lines(struct weft_source *source, struct input *in, size_t key_bytes)
{
    size_t at = 0;
    const char *end;
    int rc = WEFT_OK;

    while (rc == WEFT_OK && (end = memchr(in->text + at, '\n', in->size - at)) != NULL) {
        size_t size = (size_t)(end - in->text) - at;

        rc = key_bytes == 0 ? weft_source_send(source, in->text + at, size)
                            : weft_source_send_keyed(source, in->text + at, size, 0, key_bytes);
        at += rc == WEFT_OK ? size + 1 : 0;
    }
    memmove(in->text, in->text + at, in->size - at);
    in->size -= at;
    return rc;
}

static int run_source(char **arguments)
{
    static struct input in = {.is_open = 1};
    struct weft_source *source =
            weft_source_open(arguments[0], arguments[1], (uint32_t)atol(arguments[2]));
    int rc = WEFT_OK;

    weft_source_set_timeout(source, 0);
    weft_source_on_event(source, show_event, NULL);
    while (rc == WEFT_OK || rc == WEFT_AGAIN) {
        struct weft_poll wanted = weft_source_poll(source);
        struct pollfd fds[] = {
                {wanted.fd, wanted.events, 0},
                {in.is_open && in.size < INPUT_BYTES ? STDIN_FILENO : -1, POLLIN, 0},
        };

        assert(poll(fds, 2, -1) > 0);
        if (fds[1].revents != 0) {
            read_input(&in);
        }
        rc = weft_source_advance(source);
        if (rc == WEFT_OK) {
            rc = send_lines(source, &in, (size_t)atol(arguments[3]));
        }
        if (rc == WEFT_OK && !in.is_open && in.size == 0) {
            rc = weft_source_finish(source);
            if (rc == WEFT_OK) {
                break;
            }
        }
    }
    if (rc == WEFT_ERROR) {
        (void)fail(weft_source_error(source));
    }
    printf("acknowledged %llu\n", (unsigned long long)weft_source_acknowledged(source));
    weft_source_close(source);
    return rc == WEFT_ERROR;
}

/* --- keys outside of their records, and positions --- */

static int finish_and_close(struct weft_source *source, int rc)
{
    if (rc != WEFT_OK || weft_source_finish(source) != WEFT_OK) {
        rc = fail(weft_source_error(source));
    }
    weft_source_close(source);
    return rc;
}

/* Uses the simplest function that can express the key, so that all three are tested. */
static int send_with_key(struct weft_source *source, const char *record, const char *key)
{
    const char *inside = strstr(record, key);

    if (strcmp(key, "*") == 0) {
        return weft_source_send(source, record, strlen(record));
    }
    if (inside != NULL) {
        return weft_source_send_keyed(
                source, record, strlen(record), (size_t)(inside - record), strlen(key));
    }
    return weft_source_send_with_key(source, record, strlen(record), key, strlen(key));
}

static int run_hashed(char **arguments)
{
    static char line[INPUT_BYTES];
    struct weft_source *source = weft_source_open_hashed(
            arguments[0], arguments[1], (uint32_t)atol(arguments[2]), arguments[3]);
    int rc = WEFT_OK;

    while (rc == WEFT_OK && fgets(line, sizeof(line), stdin) != NULL) {
        char *tab = strchr(line, '\t');

        assert(tab != NULL);
        line[strcspn(line, "\n")] = '\0';
        *tab = '\0';
        rc = send_with_key(source, tab + 1, line);
    }
    return finish_and_close(source, rc);
}

static int run_direct(char **arguments)
{
    struct weft_source *source = weft_source_open(arguments[0], arguments[1], 1);
    struct weft_source *used = weft_source_open(arguments[0], "unused", 1);

    assert(weft_source_advance(used) == WEFT_OK);
    assert(weft_source_set_node(used, 1) == WEFT_ERROR);
    assert(weft_source_send(used, "c", 1) == WEFT_ERROR);
    assert(strstr(weft_source_error(used), "before the source is first used") != NULL);
    weft_source_close(used);
    assert(weft_source_set_node(NULL, 1) == WEFT_ERROR);
    assert(weft_source_set_node(source, strtoull(arguments[2], NULL, 10)) == WEFT_OK);
    return finish_and_close(source, weft_source_send(source, "c", 1));
}

static void check_refusals(const char *path, struct weft_source *named)
{
    const char too_long[WEFT_POSITION_MAX + 1] = {0};
    struct weft_source *unnamed = weft_source_open(path, "unused", 1);

    assert(weft_source_set_position(unnamed, "1", 1) == WEFT_ERROR);
    assert(strstr(weft_source_error(unnamed), "only a named source") != NULL);
    weft_source_close(unnamed);
    assert(weft_source_set_position(NULL, "1", 1) == WEFT_ERROR);
    assert(weft_source_set_position(named, "", 0) == WEFT_ERROR);
    assert(weft_source_set_position(named, too_long, sizeof(too_long)) == WEFT_ERROR);
    assert(weft_source_send_with_key(named, "a", 1, "b", 1) == WEFT_ERROR);
    assert(strstr(weft_source_error(named), "weft_source_open_hashed") != NULL);
}

/* A position is the next number, padded to the longest size. The program also sets positions while
 * it skips, and does not flush. It finishes at the end of its standard input. */
static int run_positions(char **arguments)
{
    struct weft_source *source = weft_source_open_named(arguments[0], arguments[1], 1, "import");
    char text[WEFT_POSITION_MAX + 1] = "";
    struct weft_record position;
    uint64_t skip;
    int rc = weft_source_position(source, &position, &skip);

    check_refusals(arguments[0], source);
    memcpy(text, position.data, position.size);
    printf("resumes %s %llu\n", position.size == 0 ? "None" : text + strspn(text, " "),
            (unsigned long long)skip);
    (void)fflush(stdout);
    for (long n = atol(text); rc == WEFT_OK && n < atol(arguments[2]); n++) {
        if (skip > 0) {
            skip--;
        } else {
            (void)snprintf(text, sizeof(text), "%ld", n);
            rc = weft_source_send(source, text, strlen(text));
        }
        if (rc == WEFT_OK && (n + 1) % atol(arguments[3]) == 0) {
            (void)snprintf(text, sizeof(text), "%*ld", WEFT_POSITION_MAX, n + 1);
            rc = weft_source_set_position(source, text, WEFT_POSITION_MAX);
        }
    }
    (void)getchar();
    return finish_and_close(source, rc);
}

/* --- sinks --- */

static void show_record(const struct weft_record *record)
{
    printf("record %.*s\n", (int)record->size, record->data);
    (void)fflush(stdout);
}

static int run_sink(char **arguments)
{
    struct weft_sink *sink =
            weft_sink_open(arguments[0], arguments[1], (uint32_t)atol(arguments[2]));
    struct weft_record record;
    int rc;

    weft_sink_on_event(sink, show_event, NULL);
    while ((rc = weft_sink_next(sink, &record)) == WEFT_OK) {
        show_record(&record);
    }
    rc = rc == WEFT_END ? (int)weft_sink_lost(sink) : fail(weft_sink_error(sink));
    weft_sink_close(sink);
    return rc;
}

static int run_encoded(char **arguments)
{
    struct weft_sink *sink = weft_sink_open_as(arguments[0], arguments[1], 1, WEFT_KEYED, 0);
    struct weft_record record;
    int rc;

    while ((rc = weft_sink_next(sink, &record)) == WEFT_OK) {
        show_record(&record);
    }
    rc = rc == WEFT_END ? 0 : fail(weft_sink_error(sink));
    weft_sink_close(sink);
    return rc;
}

static int run_sinks(char **arguments)
{
    struct weft_sink *sinks[STAGES_MAX];
    struct pollfd fds[STAGES_MAX];
    struct weft_record record;
    nfds_t count = 0;
    nfds_t left;

    for (; arguments[1 + count] != NULL; count++) {
        sinks[count] = weft_sink_open(arguments[0], arguments[1 + count], 1);
        weft_sink_set_timeout(sinks[count], 0);
    }
    for (left = count; left > 0;) {
        for (nfds_t i = 0; i < count; i++) {
            struct weft_poll wanted = weft_sink_poll(sinks[i]);

            fds[i] = (struct pollfd){wanted.fd, wanted.events, 0};
        }
        assert(poll(fds, count, -1) > 0);
        for (nfds_t i = 0; i < count; i++) {
            int rc = WEFT_AGAIN;

            while (fds[i].revents != 0 && (rc = weft_sink_next(sinks[i], &record)) == WEFT_OK) {
                show_record(&record);
            }
            assert(rc != WEFT_ERROR);
            left -= rc == WEFT_END;
        }
    }
    for (nfds_t i = 0; i < count; i++) {
        weft_sink_close(sinks[i]);
    }
    return 0;
}

/* --- a source whose sink is full --- */

static int run_full(char **arguments)
{
    struct weft_source *source = weft_source_open(arguments[0], arguments[1], 1);
    size_t size = (size_t)atol(arguments[2]);
    char *record = calloc(1, size);
    unsigned long sent = 0;
    int rc;

    assert(record != NULL);
    weft_source_set_timeout(source, 1000);
    while ((rc = weft_source_send(source, record, size)) == WEFT_OK) {
        sent++;
    }
    free(record);
    printf("%s %lu\n%s\n", rc == WEFT_AGAIN ? "full" : "failed", sent, weft_source_error(source));
    (void)fflush(stdout);
    weft_source_set_timeout(source, -1);
    rc = weft_source_finish(source);
    printf("acknowledged %llu\n", (unsigned long long)weft_source_acknowledged(source));
    weft_source_close(source);
    return rc;
}

/* --- without an event loop, at the node that the environment names --- */

static int run_rare(char **arguments)
{
    struct weft_source *source = weft_source_open(NULL, arguments[0], 1);
    int rc = weft_source_send(source, "one", 3);
    pid_t child;

    assert(rc == WEFT_OK && weft_source_send(source, "two", 3) == WEFT_OK);
    (void)getchar(); /* they must arrive meanwhile */
    child = fork();
    if (child == 0) {
        assert(weft_source_send(source, "three", 5) == WEFT_ERROR);
        printf("%s\n", weft_source_error(source));
        (void)fflush(stdout);
        weft_source_close(source);
        _exit(0);
    }
    assert(waitpid(child, NULL, 0) == child);
    rc = weft_source_finish(source);
    printf("acknowledged %llu\n", (unsigned long long)weft_source_acknowledged(source));
    weft_source_close(source);
    return rc;
}

static int run_committing(char **arguments)
{
    struct weft_sink *sink = weft_sink_open_committing(NULL, arguments[0], 1);
    struct weft_record record;
    int rc;

    weft_sink_on_event(sink, show_event, NULL);
    while ((rc = weft_sink_next(sink, &record)) == WEFT_OK) {
        show_record(&record);
    }
    if (rc == WEFT_ERROR) {
        (void)fail(weft_sink_error(sink));
    }
    weft_sink_close(sink);
    return rc == WEFT_ERROR;
}

/* --- batches --- */

/* The results: a file of records, and another one with their size and the number of the last
 * batch. Renaming the second one is the transaction. */
struct results {
    FILE *records;
    char path[512]; /* of the second file */
    unsigned long long number;
    long size;
};

static void open_results(struct results *r, const char *path)
{
    FILE *last;

    (void)snprintf(r->path, sizeof(r->path), "%s.last", path);
    last = fopen(r->path, "r");
    if (last != NULL) {
        assert(fscanf(last, "%llu %ld", &r->number, &r->size) == 2);
        (void)fclose(last);
    }
    r->records = fopen(path, "ab");
    assert(r->records != NULL);
    assert(ftruncate(fileno(r->records), r->size) == 0);
}

static void commit_results(struct results *r, uint64_t number)
{
    char path[sizeof(r->path) + 4];
    FILE *last;

    assert(fflush(r->records) == 0 && fsync(fileno(r->records)) == 0);
    (void)snprintf(path, sizeof(path), "%s.new", r->path);
    last = fopen(path, "w");
    assert(last != NULL);
    (void)fprintf(last, "%llu %ld", (unsigned long long)number, ftell(r->records));
    assert(fflush(last) == 0 && fsync(fileno(last)) == 0);
    (void)fclose(last);
    assert(rename(path, r->path) == 0);
    r->number = number;
}

static int read_last_batch(void *context, uint64_t *after)
{
    const struct results *r = context;

    *after = r->number;
    return 0;
}

static void print_warning(void *context, const char *message)
{
    (void)context;
    (void)fprintf(stderr, "%s\n", message);
}

static int run_batches(char **arguments)
{
    const char *max_bytes = getenv("MAX_BYTES");
    const char *interval_ms = getenv("INTERVAL_MS");
    struct results results = {.number = 0};
    struct weft_batches *batches;
    struct weft_record record;
    uint64_t number;
    int rc;

    open_results(&results, arguments[4]);
    if (strchr(arguments[2], ',') != NULL) {
        const struct weft_job_options options = {.after = results.number,
                .partitions = getenv("PARTITIONED") != NULL,
                .read_after = read_last_batch,
                .context = &results,
                .warn = print_warning};

        batches = weft_batches_open_job(
                arguments[0], arguments[1], arguments[2], arguments[3], &options);
    } else if (interval_ms == NULL) {
        batches = weft_batches_open(arguments[0], arguments[1], (uint32_t)atoi(arguments[2]),
                arguments[3], results.number);
    } else {
        batches = weft_batches_open_every(arguments[0], arguments[1], (uint32_t)atoi(arguments[2]),
                arguments[3], results.number, (uint32_t)atoi(interval_ms));
    }
    if (max_bytes != NULL) {
        weft_batches_set_max_bytes(batches, strtoull(max_bytes, NULL, 10));
    }
    while ((rc = weft_batches_next(batches, &number)) == WEFT_OK) {
        printf("batch %llu\n", (unsigned long long)number);
        (void)fflush(stdout);
        while ((rc = weft_batches_record(batches, &record)) == WEFT_OK) {
            (void)fwrite(record.data, 1, record.size, results.records);
            (void)fputc('\n', results.records);
        }
        if (rc != WEFT_END) {
            break;
        }
        commit_results(&results, number);
    }
    if (rc == WEFT_ERROR) {
        (void)fail(weft_batches_error(batches));
    }
    weft_batches_close(batches);
    (void)fclose(results.records);
    return rc == WEFT_ERROR;
}

static int read_number(void *path, uint64_t *after)
{
    FILE *file = fopen(path, "r");
    unsigned long long number;

    assert(file != NULL && fscanf(file, "%llu", &number) == 1);
    (void)fclose(file);
    *after = number;
    return 0;
}

static int run_worker(char **arguments)
{
    struct weft_batches *batches = weft_batches_open_partition(
            arguments[0], arguments[1], 0, arguments[2], 0, 1, read_number, arguments[3]);
    struct weft_record record;
    uint64_t number;
    int rc;

    weft_batches_set_max_bytes(batches, strtoull(arguments[4], NULL, 10));
    weft_batches_set_timeout(batches, 100);
    while ((rc = weft_batches_next(batches, &number)) != WEFT_ERROR) {
        if (rc == WEFT_OK && weft_batches_record(batches, &record) == WEFT_OK) {
            printf("batch %llu %.*s\n", (unsigned long long)number, (int)record.size, record.data);
        } else {
            printf("waiting: %s\n", weft_batches_error(batches));
        }
        (void)fflush(stdout);
        if (rc == WEFT_OK && getchar() == EOF) {
            break;
        }
    }
    printf("error: %s\n", weft_batches_error(batches));
    weft_batches_close(batches);
    return 1;
}

static int run_partition(char **arguments)
{
    struct weft_batches *batches = weft_batches_open_partition(arguments[0], arguments[1], 1,
            arguments[2], (uint32_t)atoi(arguments[3]), (uint32_t)atoi(arguments[4]), NULL, NULL);
    struct weft_node *node = weft_node_open(arguments[0]);
    struct weft_record record;
    struct weft_owner owner;
    uint64_t number;
    int rc;

    while ((rc = weft_batches_next(batches, &number)) == WEFT_OK) {
        while (weft_batches_record(batches, &record) == WEFT_OK) {
            assert(weft_node_owner(node, arguments[1], record.data, record.size, &owner) ==
                    WEFT_OK);
            (void)fwrite(record.data, 1, record.size, stdout);
            printf(" %u/%u %llu\n", owner.partition, owner.partitions,
                    (unsigned long long)owner.node);
        }
        (void)fflush(stdout);
    }
    if (rc == WEFT_ERROR) {
        (void)fail(weft_batches_error(batches));
    }
    weft_node_close(node);
    weft_batches_close(batches);
    return rc == WEFT_ERROR;
}

/* --- requests --- */

static int run_members(char **arguments)
{
    struct weft_node *node = weft_node_open(arguments[0]);
    char line[8];

    weft_node_set_timeout(node, 10000);
    assert(weft_node_wait(node) == WEFT_OK);
    while (fgets(line, sizeof(line), stdin) != NULL) {
        const char *json = weft_node_members(node, 1);

        printf("%s\n", json != NULL ? json : weft_node_error(node));
        (void)fflush(stdout);
    }
    weft_node_close(node);
    return 0;
}

static void show_key(int rc, const struct weft_key *key)
{
    if (rc != WEFT_OK) {
        printf("%s\n", rc == WEFT_END ? "end" : "error");
    } else {
        printf("%llu %s=%s\n", (unsigned long long)key->node, key->key,
                key->value == NULL ? "(null)" : key->value);
    }
}

static int run_keys(char **arguments)
{
    struct weft_node *node = weft_node_open(arguments[0]);
    struct weft_node *watch = weft_node_open(arguments[0]);
    struct weft_key key;
    int rc;

    assert(weft_node_set(node, "c:a b", "\"<\xc3\xa9>\"\n") == WEFT_OK);
    assert(weft_node_set(node, "c:a", "") == WEFT_OK);
    show_key(weft_node_get(node, "c:a b", 0, &key), &key);
    show_key(weft_node_get(node, "c:", 0, &key), &key);
    assert(weft_node_list(node, "c:") == WEFT_OK);
    do {
        rc = weft_node_next_key(node, &key);
        show_key(rc, &key);
    } while (rc == WEFT_OK);

    assert(weft_node_watch(watch, "c:a b") == WEFT_OK);
    show_key(weft_node_next_key(watch, &key), &key);
    weft_node_set_timeout(watch, 0);
    assert(weft_node_next_key(watch, &key) == WEFT_AGAIN);
    weft_node_set_timeout(watch, 10000);
    assert(weft_node_delete(node, "c:a b") == WEFT_OK);
    show_key(weft_node_next_key(watch, &key), &key);

    assert(weft_node_set(node, "c:a", NULL) == WEFT_ERROR);
    assert(weft_node_set(node, "c:a", "\xff") == WEFT_ERROR);
    assert(weft_node_get(node, "c:a", 0, &key) == WEFT_OK && *key.value == 0);
    assert(weft_node_set(node, "node:name", "x") == WEFT_ERROR);
    printf("%s\n", weft_node_error(node));
    assert(weft_node_call(node, "{\"cmd\":\"nonsense\"}") == NULL);
    printf("%s\n", weft_node_error(node));
    weft_node_close(watch);
    weft_node_close(node);
    return 0;
}

/* --- waiting for commits --- */

/* Prints the result of each command, the acknowledged records, and any error. */
static int run_commits(char **arguments)
{
    struct weft_source *source = weft_source_open(arguments[0], arguments[1], 1);
    char line[64];

    if (strcmp(arguments[2], "shared") == 0) {
        assert(weft_source_share(source) == WEFT_OK);
    }
    while (fgets(line, sizeof(line), stdin) != NULL) {
        char error[1024] = "";
        int rc;

        if (strcmp(line, "send\n") == 0) {
            rc = weft_source_send(source, "record", 6);
        } else if (strcmp(line, "advance\n") == 0) {
            rc = weft_source_advance(source);
        } else if (strcmp(line, "finish\n") == 0) {
            rc = weft_source_finish(source);
        } else {
            weft_source_set_timeout(source, atoi(line + strlen("wait ")));
            rc = weft_source_wait_for_commit(source);
        }
        if (rc != WEFT_OK) {
            weft_source_copy_error(source, error, sizeof(error));
        }
        printf("%d %llu %s\n", rc, (unsigned long long)weft_source_acknowledged(source), error);
        (void)fflush(stdout);
    }
    weft_source_close(source);
    return 0;
}

struct shared_source {
    struct weft_source *source;
    int rounds;
    int commits; /* The commits that confirmed further records. */
    uint64_t committed;
};

static int count_commit(void *context, const struct weft_event *event)
{
    struct shared_source *shared = context;

    if (event->type == WEFT_COMMITTED && event->records > shared->committed) {
        shared->committed = event->records;
        shared->commits++;
    }
    return 0;
}

/* The records are large, so that threads also have to wait for room. */
static void *send_and_wait(void *context)
{
    static const char record[100000];
    const struct shared_source *shared = context;

    for (int i = 0; i < shared->rounds; i++) {
        uint64_t before = weft_source_acknowledged(shared->source);

        assert(weft_source_send(shared->source, record, sizeof(record)) == WEFT_OK);
        assert(weft_source_wait_for_commit(shared->source) == WEFT_OK);
        assert(weft_source_acknowledged(shared->source) > before);
    }
    return NULL;
}

static int run_threads(char **arguments)
{
    struct shared_source shared = {
            .source = weft_source_open(arguments[0], arguments[1], 1),
            .rounds = atoi(arguments[3]),
    };
    pthread_t threads[THREADS_MAX];
    int count = atoi(arguments[2]);

    assert(count <= THREADS_MAX);
    weft_source_on_event(shared.source, count_commit, &shared);
    assert(weft_source_share(shared.source) == WEFT_OK);
    for (int i = 0; i < count; i++) {
        assert(pthread_create(&threads[i], NULL, send_and_wait, &shared) == 0);
    }
    for (int i = 0; i < count; i++) {
        assert(pthread_join(threads[i], NULL) == 0);
    }
    printf("acknowledged %llu\ncommits %d\n",
            (unsigned long long)weft_source_acknowledged(shared.source), shared.commits);
    assert(weft_source_finish(shared.source) == WEFT_OK);
    weft_source_close(shared.source);
    return 0;
}

int main(int count, char **arguments)
{
    static const struct {
        const char *name;
        int (*run)(char **arguments);
    } programs[] = {
            {"source", run_source},
            {"hashed", run_hashed},
            {"direct", run_direct},
            {"positions", run_positions},
            {"encoded", run_encoded},
            {"sink", run_sink},
            {"sinks", run_sinks},
            {"full", run_full},
            {"rare", run_rare},
            {"committing", run_committing},
            {"batches", run_batches},
            {"partition", run_partition},
            {"worker", run_worker},
            {"commits", run_commits},
            {"threads", run_threads},
            {"members", run_members},
            {"keys", run_keys},
    };

    for (size_t i = 0; i < sizeof(programs) / sizeof(programs[0]); i++) {
        if (count > 2 && strcmp(arguments[1], programs[i].name) == 0) {
            return programs[i].run(arguments + 2);
        }
    }
    return 2;
}
