#include "connectors/pipe/outdated_posix.h"

#include <inttypes.h>
#include <string.h>

#include "api/fields.h"
#include "base/hash.h"
#include "clients/c/sources_sinks/source_posix.h"
#include "shuffle/wire/passed_position.h"

enum {
    ANSWER_MS = 30000, /* The timeout of the final check, whose node has only just sent a frame. */
};

static int check(const struct pipe_directory *d, struct client *client, uint64_t deadline_ms,
        uint64_t unsent, struct error *err)
{
    struct commit_partition own = d->options->partition;
    struct client_answer answer;
    uint64_t partitions;
    uint64_t passed;
    int rc;

    /* A hash below the number of partitions is the index of its own partition. */
    client_call(client, &(struct request){.command = REQUEST_OWNER,
                                .stage = bytes_text(d->unsent.stage),
                                .hash = own.index});
    rc = client_wait_answer(client, deadline_ms, &answer, err);
    if (rc != 0) {
        return error_set(err, rc == CLIENT_TIMED_OUT ? rc : ERR_IO, "the node is not responding");
    }
    if (!bytes_to_u64(fields_find(answer.json, "partitions"), &partitions) ||
            partitions != own.count || !fields_digits(answer.json, "passed_epoch", &passed)) {
        passed = 0; /* The cluster has no record of this partition. */
    }
    if (unsent > passed) {
        return 0;
    }
    return error_set(err, ERR_DENIED,
            "%.150s is an outdated copy: it would pass on epoch %" PRIu64
            " again, but partition %" PRIu32 "/%" PRIu32 " has already passed on epoch %" PRIu64
            "; use the current directory, or accept duplicates with: weft forget partition %s "
            "%" PRIu32,
            d->path, unsent, own.index, own.count, passed, d->unsent.stage, own.index);
}

int outdated_check(const struct pipe_directory *d, struct client *client, uint64_t deadline_ms,
        struct error *err)
{
    return check(d, client, deadline_ms, unsent_first(&d->unsent, true), err);
}

int outdated_check_finally(struct pipe_directory *d, uint64_t committed, struct error *err)
{
    uint64_t unsent = unsent_first(&d->unsent, committed > 0);
    struct client client;
    int rc;

    if (unsent == UNSENT_NONE) {
        return 0;
    }
    if (client_connect(&client, d->options->send.socket, err) != 0) {
        return ERR_IO;
    }
    rc = check(d, &client, client_now_ms() + ANSWER_MS, unsent, err);
    client_close(&client);
    return rc == 0 ? unsent_mark_checked(&d->unsent, err) : ERR_DENIED;
}

/* The flush puts the position ahead of the records, so no cut can commit them without it. */
void outdated_announce(const struct pipe_directory *d, struct weft_source *source, const char *path)
{
    const struct shuffle_passed passed = {.stage_hash = hash_xxh3(bytes_text(d->unsent.stage)),
            .partition = d->options->partition.index,
            .epoch = unsent_taken_epoch(strrchr(path, '/') + 1)};
    uint8_t memory[SHUFFLE_PASSED_BYTES];

    if (passed.epoch != UNSENT_NONE) {
        source_put_position(source, shuffle_passed_encode(&passed, memory));
        (void)weft_source_flush(source);
    }
}
