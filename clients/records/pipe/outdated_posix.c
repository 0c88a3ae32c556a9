#include "clients/records/pipe/outdated_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/hash.h"
#include "clients/c/source_posix.h"
#include "clients/protocol/fields.h"
#include "shuffle/wire/passed.h"

enum {
    FILE_MODE = 0666,
    NAME_BYTES = 64,
    ANSWER_MS = 30000, /* The timeout of the final check, whose node has only just sent a frame. */
};

static int fail(const struct outdated *o, const char *action, const char *name, struct error *err)
{
    return error_set(
            err, ERR_IO, "cannot %s %.300s/%s: %s", action, o->path, name, strerror(errno));
}

/* --- the directory --- */

static int survey(struct outdated *o, const char *name, enum pipe_place place, struct error *err)
{
    int fd = openat(o->fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *list = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;
    int rc;

    if (list == NULL) {
        descriptor_close(&fd);
        return fail(o, "list", name, err);
    }
    while ((errno = 0, entry = readdir(list)) != NULL) {
        pipe_names_add_to_backlog(&o->backlog, bytes_text(o->stage), place, entry->d_name);
    }
    rc = errno == 0 ? 0 : fail(o, "list", name, err);
    (void)closedir(list);
    return rc;
}

int outdated_survey(struct outdated *o, struct error *err)
{
    int rc;

    o->backlog = PIPE_BACKLOG_EMPTY;
    rc = survey(o, ".", PIPE_TOP, err);
    rc = rc == 0 ? survey(o, "in", PIPE_IN, err) : rc;
    return rc == 0 ? survey(o, "out", PIPE_OUT, err) : rc;
}

static const char *name_marker(const struct outdated *o, char name[static NAME_BYTES])
{
    (void)snprintf(name, NAME_BYTES, PIPE_UNCHECKED "%020" PRIu64, o->backlog.input);
    return name;
}

int outdated_defer(const struct outdated *o, struct error *err)
{
    char name[NAME_BYTES];
    int fd;

    if (o->backlog.input == PIPE_NO_EPOCH) {
        return 0;
    }
    fd = openat(o->fd, name_marker(o, name), O_RDONLY | O_CREAT | O_CLOEXEC, FILE_MODE);
    return fd >= 0 && close(fd) == 0 ? 0 : fail(o, "create", name, err);
}

/* The removal must be durable before the epoch is passed on, or the directory would look outdated. */
static int remove_marker(const struct outdated *o, struct error *err)
{
    char name[NAME_BYTES];

    return (unlinkat(o->fd, name_marker(o, name), 0) == 0 ? fsync(o->fd) == 0 : errno == ENOENT)
                   ? 0
                   : fail(o, "remove", name, err);
}

/* --- the cluster --- */

/* Returns 0 if the cluster has no record of this partition, as with a node of release 0.4. */
static uint64_t read_passed_epoch(const struct outdated *o, struct bytes json)
{
    uint64_t count;
    uint64_t epoch;

    return bytes_to_u64(fields_find(json, "partitions"), &count) && count == o->partition.count &&
                           fields_digits(json, "passed_epoch", &epoch)
                   ? epoch
                   : 0;
}

static int check(const struct outdated *o, struct client *client, uint64_t deadline_ms,
        uint64_t unsent, struct error *err)
{
    struct client_answer answer;
    uint64_t passed;
    int rc;

    /* A hash below the number of partitions is the index of its own partition. */
    client_call(client, &(struct request){.command = REQUEST_OWNER,
                                .stage = bytes_text(o->stage),
                                .hash = o->partition.index});
    rc = client_wait_answer(client, deadline_ms, &answer, err);
    if (rc != 0) {
        return error_set(err, rc == CLIENT_TIMED_OUT ? rc : ERR_IO, "the node is not responding");
    }
    passed = read_passed_epoch(o, answer.json);
    if (unsent > passed) {
        return 0;
    }
    return error_set(err, ERR_DENIED,
            "%.150s is an outdated copy: it would pass on epoch %" PRIu64
            " again, but partition %" PRIu32 "/%" PRIu32 " has reached epoch %" PRIu64
            "; use the current directory, or accept duplicates with: weft forget partition %s "
            "%" PRIu32,
            o->path, unsent, o->partition.index, o->partition.count, passed, o->stage,
            o->partition.index);
}

int outdated_check(
        const struct outdated *o, struct client *client, uint64_t deadline_ms, struct error *err)
{
    return check(o, client, deadline_ms, pipe_names_first_unsent(&o->backlog, true), err);
}

int outdated_check_finally(
        const struct outdated *o, const char *socket, uint64_t committed, struct error *err)
{
    uint64_t unsent = pipe_names_first_unsent(&o->backlog, committed > 0);
    struct client client;
    int rc;

    if (unsent == PIPE_NO_EPOCH) {
        return 0;
    }
    if (client_connect(&client, socket, err) != 0) {
        return ERR_IO;
    }
    rc = check(o, &client, client_now_ms() + ANSWER_MS, unsent, err);
    client_close(&client);
    return rc == 0 ? remove_marker(o, err) : ERR_DENIED;
}

/* The flush puts the position ahead of the records, so no cut can commit them without it. */
void outdated_announce(const struct outdated *o, struct weft_source *source, const char *path)
{
    const struct shuffle_passed passed = {.stage_hash = hash_xxh3(bytes_text(o->stage)),
            .partition = o->partition.index,
            .epoch = pipe_names_taken_epoch(strrchr(path, '/') + 1)};
    uint8_t memory[SHUFFLE_PASSED_BYTES];

    if (passed.epoch != PIPE_NO_EPOCH) {
        source_put_position(source, shuffle_passed_encode(&passed, memory));
        (void)weft_source_flush(source);
    }
}
