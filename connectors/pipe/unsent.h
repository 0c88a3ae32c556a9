/* The oldest epochs that a pipe's directory has yet to pass on, by which pipe_posix.c detects
 * an old copy of the directory.
 *
 * A run may combine old batches with new ones before the final check of the directory. The empty
 * file DIR/.unchecked-EPOCH preserves the epoch of the oldest batch until that check has passed.
 *
 * This is a core. Functions return 0, or a negative code with a message, unless they say
 * otherwise. */
#pragma once

#include "base/files/directory.h"

#define UNSENT_NONE UINT64_MAX

/* The caller sets the first two fields. Each epoch is the lowest of its kind, or UNSENT_NONE. */
struct unsent {
    struct directory directory;
    const char *stage; /* The stage of the input; borrowed. */
    uint64_t input; /* A batch, which may still await its outcome, or DIR/.unchecked-EPOCH. */
    uint64_t output; /* An output that the sender has not taken. */
    uint64_t taken; /* An output that may be partly or completely committed. */
};

/* Finds the epochs. Call this after the recovery from a crash, and before anything else runs. */
int unsent_survey(struct unsent *u, struct error *err);

/* Returns the lowest epoch whose output would be sent from its beginning. A taken output resumes
 * instead, provided that the cluster still knows committed records under the source's name. */
uint64_t unsent_first(const struct unsent *u, bool is_name_known);

/* Creates DIR/.unchecked-EPOCH if needed. It becomes durable with the commit point of a run. */
int unsent_mark_unchecked(struct unsent *u, struct error *err);

/* Removes that marker durably. Otherwise the directory would look outdated once the epoch has been
 * passed on. */
int unsent_mark_checked(struct unsent *u, struct error *err);

/* Returns the epoch of a taken file of DIR/out. Release 0.4 left it out of the name, in which case
 * the result is UNSENT_NONE. */
uint64_t unsent_taken_epoch(const char *name);
