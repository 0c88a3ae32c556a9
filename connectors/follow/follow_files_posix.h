/* The files of a followed log on a real file system (connectors/follow/follow_files.h). */
#pragma once

#include "clients/c/sources_sinks/source_status_posix.h"
#include "connectors/follow/follow_files.h"
#include "connectors/input/send_input_options_posix.h"

struct follow_directory {
    struct follow_files files;
    const struct send_input_options *options; /* Its only path is the live file. */
    /* A read that has to decompress a lot fails if this descriptor is readable. It may be -1. */
    int stop_fd;
    void (*print)(void *context, bool is_problem, const char *text);
    void *context;
    struct source_status *status; /* NULL until the source has started. */
    bool has_position; /* The log has been read before, so a file may begin inside a line. */
    uint64_t wait_hash; /* The latest wait that was printed. */
};

/* Sets the field `files`. The caller sets the fields before `status` first. */
void follow_directory_init(struct follow_directory *d);
