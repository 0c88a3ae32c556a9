#include "connectors/follow/send_follow_posix.h"

#include <stdlib.h>
#include <string.h>

#include "api/client_posix.h"
#include "base/hash.h"
#include "base/xmalloc.h"
#include "clients/c/sources_sinks/source_posix.h"
#include "connectors/follow/follow_watch.h"

int send_follow_open(struct send_follow *s, struct send_input *input, struct error *err)
{
    const struct send_input_options *options = input->options;

    s->input = input;
    s->directory.options = options;
    follow_directory_init(&s->directory);
    return follow_init(&s->follow, &s->directory.files, &input->rows,
            (struct follow_options){options->skips_bad, options->accepts_gap, options->joins_lines},
            err);
}

void send_follow_close(struct send_follow *s)
{
    follow_watch_skipped(&s->follow);
    follow_close(&s->follow);
    free(s->header);
}

int send_follow_begin(struct send_follow *s, struct error *err)
{
    struct weft_source *source = s->input->source;
    struct weft_record position;
    uint64_t skip;

    if (weft_source_position(source, &position, &skip) != WEFT_OK) {
        return error_set(err, ERR_IO, "%s", weft_source_error(source));
    }
    s->directory.status = source_status_of(source);
    s->directory.has_position = position.size > 0;
    return follow_resume(&s->follow, bytes_of(position.data, position.size), skip,
            weft_source_record_max(source), err);
}

/* The header waits for a record, because a source that resumes at the end of one file must be free
 * to send the header of the next. */
static void keep_header(struct send_follow *s, struct bytes header)
{
    free(s->header);
    s->header = memcpy(xmalloc(header.size + 1), header.data, header.size);
    s->header_size = header.size;
}

/* Returns false if the source has already sent another header. */
static bool send_header(struct send_follow *s)
{
    struct bytes header = bytes_of(s->header, s->header_size);

    if (s->input->records == 0) {
        s->sent_header_hash = hash_xxh3(header);
        send_input_put_header(s->input, header);
    } else if (hash_xxh3(header) != s->sent_header_hash) {
        return false;
    }
    free(s->header);
    s->header = NULL;
    return true;
}

/* Sets `status` to the follower's result. Returns what send_follow_send returns. */
static int send_next(struct send_follow *s, uint64_t now_ms, int *status, struct error *err)
{
    struct row row;

    *status = follow_next(&s->follow, now_ms, s->committed == s->input->records, &row, err);
    if (*status == FOLLOW_HEADER) {
        keep_header(s, row.record.body);
    }
    if (*status != FOLLOW_RECORD) {
        return *status < 0 ? *status : 0;
    }
    if (s->header != NULL && !send_header(s)) {
        return SEND_FOLLOW_OTHER_HEADER;
    }
    return send_input_put_row(s->input, &row, err);
}

/* A later position would replace one that has not been sent yet. The caller advances the source
 * between two calls, which sends the position that FOLLOW_POSITION demands. */
int send_follow_send(struct send_follow *s, struct error *err)
{
    struct send_input *input = s->input;
    uint64_t now_ms = client_now_ms();
    uint64_t records = input->records;
    uint8_t memory[FOLLOW_POSITION_BYTES];
    struct bytes position;
    int status = FOLLOW_RECORD;
    int rc = 0;

    while (rc == 0 && (status == FOLLOW_RECORD || status == FOLLOW_HEADER) &&
            weft_source_is_ready(input->source)) {
        if (input->format == WEFT_WHOLE && follow_is_streaming(&s->follow)) {
            send_input_put_lines(input);
        }
        if (weft_source_is_ready(input->source)) {
            rc = send_next(s, now_ms, &status, err);
        }
    }
    s->is_idle = status == FOLLOW_IDLE;
    source_hurry(input->source, follow_wants_commit(&s->follow));
    if (rc != 0) {
        return rc;
    }
    if (status == FOLLOW_POSITION || input->records > records) {
        position = follow_position(&s->follow, memory);
        if (position.size > 0) {
            s->directory.has_position = true;
            source_put_position(input->source, position);
        }
    }
    return 0;
}

int send_follow_wait_ms(const struct send_follow *s, int timeout_ms)
{
    int wait_ms = s->is_idle ? follow_wait_ms(&s->follow, client_now_ms()) : 0;

    if (!weft_source_is_ready(s->input->source)) {
        return timeout_ms;
    }
    return timeout_ms >= 0 && timeout_ms < wait_ms ? timeout_ms : wait_ms;
}
