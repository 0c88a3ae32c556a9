/* Progress reports: what a handle tells its node about its program.
 *
 * A handle acknowledges records when they enter its inbox, so only its PROGRESS frames show how far
 * the program has read. It sends one at most once a second and only after a change, except that a
 * peer which stops reports an empty inbox at once. */
#pragma once

#include "shuffle/data_path/context.h"

/* Asks a handle that has offered PROGRESS to send it. A second call does nothing. */
void shuffle_progress_invite(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Handles PROGRESS. Returns false if it is malformed, or counts more than was acknowledged. */
bool shuffle_progress_receive(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes payload);
