/* The leader's side of stepping aside (acceptor/presence.h): it keeps the list of idle members for
 * its term, omits them from cuts, and takes them back between two cuts. */
#pragma once

#include "commit/state/state.h"

/* Omits the member from later cuts, unless the request is for another term or is outdated. */
void commit_idlers_on_aside(struct commit *c, uint64_t from, const struct epoch_presence *request);

/* Includes the member in later cuts. commit_idlers_welcome answers the request. */
void commit_idlers_on_return(struct commit *c, uint64_t from, const struct epoch_presence *request);

/* Answers the requests to return, unless a cut is running. The sinks would wait in that cut for the
 * marks of the member's new streams. */
void commit_idlers_welcome(struct commit *c);

/* Finds the idle members that hold a source name, which only their own part in a cut can release.
 * Call it before the participants of a cut are listed. */
void commit_idlers_find_name_holders(struct commit *c);

/* Tells the members which of the nodes that the running cut omits are idle. `absent` receives the
 * list of the others, and must have room for all members. */
void commit_idlers_describe_omitted(
        const struct commit *c, struct epoch_prepare_cut *prepare, uint64_t *absent);

/* Sends a decision to the idle members in `ids`, possibly after a delay (acceptor/messenger.h). */
void commit_idlers_announce(struct commit *c, uint64_t now_ms, const struct epoch_value *value,
        const uint64_t *ids, size_t count);
