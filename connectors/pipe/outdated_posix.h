/* Detects an outdated copy of the directory of a partitioned pipe.
 *
 * The partition check refuses a copy that lacks the partition's last commit. A copy can have that
 * commit, however, and still contain input or output that the original has passed on since. The pipe
 * therefore tells the cluster the input epoch of each output that it sends (shuffle/wire/passed_position.h).
 * A directory is outdated if it would send the output of that epoch or an earlier epoch again.
 *
 * The pipe checks this before it claims the partition, so that a copy receives no records, and for
 * as long as it waits for the grant. The cluster's answer is final only once the pipe's source has
 * its name, because until then the original may commit more. That can take long, so the program
 * already runs.
 *
 * Functions return 0, or a negative code with a message, unless they say otherwise. */
#pragma once

#include "connectors/pipe/pipe_directory_posix.h"

/* Asks the node, and returns ERR_DENIED if the directory is outdated. Returns CLIENT_TIMED_OUT if
 * the node has not answered by `deadline_ms`, and ERR_IO if the connection has failed. */
int outdated_check(const struct pipe_directory *d, struct client *client, uint64_t deadline_ms,
        struct error *err);

/* The final check. `committed` is the number of records under the source's name. */
int outdated_check_finally(struct pipe_directory *d, uint64_t committed, struct error *err);

/* Tells the cluster that the records of the spool's file at `path` follow. */
void outdated_announce(
        const struct pipe_directory *d, struct weft_source *source, const char *path);
