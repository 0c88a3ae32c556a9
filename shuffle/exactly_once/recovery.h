/* Recovery of exactly-once stages from absent nodes, lost sources, lost sinks and missed
 * epochs.
 *
 * commit_cut.h describes the rules, and declares the functions that the node and the delivery mode
 * call. This header declares the steps that commit_cut.c runs. */
#pragma once

#include "shuffle/cut/cuts.h"

/* Rolls back each sink that holds records of a lost source which can never be committed. */
void shuffle_recovery_roll_back_sinks(struct shuffle_streams *st);

/* Stores a stage's new placement, and switches its local sources and its sink to it. */
void shuffle_recovery_install_placement(
        struct shuffle_streams *st, const struct shuffle_cut_placement *p);

/* Notes that any records which the source has resent are now committed. */
void shuffle_recovery_on_source_committed(struct shuffle_source *source);
