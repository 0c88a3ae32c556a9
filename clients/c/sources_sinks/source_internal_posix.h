/* What the files of a source have in common. All of these functions need the source's lock. */
#pragma once

#include "clients/c/linger_posix.h"
#include "clients/c/packer.h"
#include "clients/c/sharing_posix.h"
#include "clients/c/sources_sinks/source_posix.h"
#include "clients/c/sources_sinks/source_state.h"
#include "clients/c/stream_posix.h"

struct weft_source {
    struct stream stream;
    struct linger linger;
    struct sharing sharing;
    struct source_status status;
    bool is_listed; /* The exit awaits the records of this source. */
    struct weft_source *next; /* The next of those sources. */
    pthread_t opener;
    unsigned calls; /* The program's calls that are in progress. */
    int latest_result; /* The result of the latest call. */
    unsigned options; /* A set of enum weft_source_option. */
    enum weft_format format;
    struct packer packer;
    struct source_state state;
    bool has_described_commits; /* The reason for the failure says how much is committed. */
    uint32_t own_separator; /* The program has split its input at this separator. */
    bool is_direct; /* All records go to one node. */
    bool is_hurried;
    bool is_abandoned; /* See weft_source_abandon. */
    uint64_t abandoned_records;
    bool has_lingered; /* WEFT_SOURCE_BACKGROUND: the thread has sent since source_advance. */
    bool wants_own_marks; /* The event function ignores epochs that commit nothing of the source. */
};

/* Handles the frames that have arrived. There must be no open frame. */
void source_receive(struct weft_source *s);

/* Queues the open frame, followed by the control frames that are due. */
void source_close_frame(struct weft_source *s);

/* Sends and receives as much as possible without blocking. Returns the same as stream_result. */
int source_advance(struct weft_source *s);

int source_wait_for_commit(struct weft_source *s);
