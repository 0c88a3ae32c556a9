/* The records that one simulated program offers to lend. The simulation fails if a record is
 * released twice, or without having been lent. Its memory is overwritten and freed as soon as the
 * program may do so, so the receiver or a sanitizer notices any later use. */
#pragma once

#include "clients/c/peers/peer_sources.h"
#include "tests/sim/harness.h"

struct loan;

/* Initialize this with zeros, except for the first two fields. */
struct loans {
    struct world *w;
    uint64_t node;
    struct loan *latest;
    struct peer_parts parts; /* The parts of the latest offer. */
    uint64_t lent;
    uint64_t released;
};

/* Replaces the content of the send by a copy in random parts. Call loans_conclude() as soon as the
 * call has returned, even if it is pending. */
void loans_offer(struct loans *all, struct peer_send *send);
void loans_conclude(struct loans *all, struct peer_send *send);

/* Fails the simulation unless the first `count` records that were lent have been released. */
void loans_check_released(const struct loans *all, uint64_t count);

/* Checks that for all records, and frees the rest of their memory. */
void loans_close(struct loans *all);
