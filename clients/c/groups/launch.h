/* The job id of a group's member, which Weft calls its launch.
 *
 * Only members of one launch form a group, which keeps apart computations that use the same name at
 * the same time. A launch is a hash of the first of these that applies:
 *
 *   1. $WEFT_JOB.
 *   2. The job of the launcher that has started the program, such as srun or mpirun, if that job
 *      has as many tasks as the group has members. With any other number, the members may belong to
 *      different jobs, as the tasks of a job array do.
 *   3. The program's arguments.
 *
 * docs/internals/local.md specifies the hash, under "Groups". */
#pragma once

#include "base/bytes.h"

/* The hash of no words. */
#define LAUNCH_EMPTY UINT64_C(1)

/* Returns the value of an environment variable, or NULL. */
typedef char *launch_getenv_function(const char *name);

/* Returns the hash with one more word. */
uint64_t launch_add_word(uint64_t launch, struct bytes word);

/* Returns the hash of words that each end with a NUL. */
uint64_t launch_of_words(struct bytes words);

/* Applies rules 1 and 2 to a group of `size` members. Returns false if neither applies. */
bool launch_from_environment(launch_getenv_function *get, uint32_t size, uint64_t *launch);
