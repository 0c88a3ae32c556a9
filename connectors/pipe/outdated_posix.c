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

/* Returns 0 if the cluster has no record of this partition. */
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
                                .stage = bytes_text(o->unsent.stage),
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
            " again, but partition %" PRIu32 "/%" PRIu32 " has already passed on epoch %" PRIu64
            "; use the current directory, or accept duplicates with: weft forget partition %s "
            "%" PRIu32,
            o->unsent.directory.path, unsent, o->partition.index, o->partition.count, passed,
            o->unsent.stage, o->partition.index);
}

int outdated_check(
        const struct outdated *o, struct client *client, uint64_t deadline_ms, struct error *err)
{
    return check(o, client, deadline_ms, unsent_first(&o->unsent, true), err);
}

int outdated_check_finally(
        struct outdated *o, const char *socket, uint64_t committed, struct error *err)
{
    uint64_t unsent = unsent_first(&o->unsent, committed > 0);
    struct client client;
    int rc;

    if (unsent == UNSENT_NONE) {
        return 0;
    }
    if (client_connect(&client, socket, err) != 0) {
        return ERR_IO;
    }
    rc = check(o, &client, client_now_ms() + ANSWER_MS, unsent, err);
    client_close(&client);
    return rc == 0 ? unsent_mark_checked(&o->unsent, err) : ERR_DENIED;
}

/* The flush puts the position ahead of the records, so no cut can commit them without it. */
void outdated_announce(const struct outdated *o, struct weft_source *source, const char *path)
{
    const struct shuffle_passed passed = {.stage_hash = hash_xxh3(bytes_text(o->unsent.stage)),
            .partition = o->partition.index,
            .epoch = unsent_taken_epoch(strrchr(path, '/') + 1)};
    uint8_t memory[SHUFFLE_PASSED_BYTES];

    if (passed.epoch != UNSENT_NONE) {
        source_put_position(source, shuffle_passed_encode(&passed, memory));
        (void)weft_source_flush(source);
    }
}
