/* The input of `weft send --follow`: gives a follower (connectors/follow/follow.h) the files of a
 * real file system, and passes its records and positions to the source. It takes the place of the
 * functions of send_input_posix.h that open and read files, and shares that file's rows and
 * counters. */
#pragma once

#include "connectors/follow/follow.h"
#include "connectors/input/send_input_posix.h"

enum {
    /* A source has one CSV header, so a file with another header needs a new source. */
    SEND_FOLLOW_OTHER_HEADER = 1,
};

struct send_follow {
    struct send_input *input; /* Its only path is the live file. */
    /* A read that has to decompress a lot fails if this descriptor is readable. It may be -1. */
    int stop_fd;
    struct follow_files files;
    struct follow follow;
    bool has_started; /* The source has started, so it can report trouble. */
    bool has_position; /* The log has been read before, so a file may begin inside a line. */
    uint64_t wait_hash; /* The latest wait that was printed. */
    uint64_t committed; /* The committed records among those that this command has sent. */
    /* The current file's header, until it is sent along with that file's first record, or NULL. */
    uint8_t *header;
    size_t header_size;
    uint64_t sent_header_hash; /* Valid once a record has been sent. */
    bool is_idle; /* There is nothing to send until some time has passed. */
};

/* Call send_follow_close even after an error. */
int send_follow_open(
        struct send_follow *s, struct send_input *input, int stop_fd, struct error *err);
void send_follow_close(struct send_follow *s);

/* Resumes from the committed position. Call this when the source has started. */
int send_follow_begin(struct send_follow *s, struct error *err);

/* Sends records until the source is no longer ready, or more must be read. Returns 0, an error,
 * or SEND_FOLLOW_OTHER_HEADER, in which case all records are committed. */
int send_follow_send(struct send_follow *s, struct error *err);

/* Shortens the poll timeout `timeout_ms` (-1 = none) to the time of the next look at the file. */
int send_follow_wait_ms(const struct send_follow *s, int timeout_ms);
