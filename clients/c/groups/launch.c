#include "clients/c/groups/launch.h"

#include <string.h>

#include "base/macros.h"
#include "clients/c/packer.h"

/* The names of the variables that a launcher sets for each of its tasks. */
struct launcher {
    const char *tasks;
    const char *job;
    const char *step; /* NULL if the job alone identifies the tasks. */
};

/* A task also inherits the variables of the launchers that have started its own launcher, so the
 * inner ones come first.
 *
 * Variables that describe only an allocation, such as SLURM_NTASKS, PBS_NP, LSB_DJOB_NUMPROC and
 * NSLOTS, are no evidence. A batch script has them too, and may start one member itself and the
 * others through ssh, which passes no variables. */
static const struct launcher launchers[] = {
        {"OMPI_COMM_WORLD_SIZE", "PMIX_NAMESPACE", NULL}, /* Open MPI */
        {"FLUX_JOB_SIZE", "FLUX_JOB_ID", NULL},
        {"PMI_SIZE", "PALS_APID", NULL}, /* Cray's mpiexec. MPICH's sets only the first variable. */
        {"SLURM_STEP_NUM_TASKS", "SLURM_JOB_ID", "SLURM_STEP_ID"},
};

uint64_t launch_add_word(uint64_t launch, struct bytes word)
{
    return launch * 31 + packer_hash(word);
}

uint64_t launch_of_words(struct bytes words)
{
    uint64_t launch = LAUNCH_EMPTY;

    while (words.size > 0) {
        const uint8_t *end = memchr(words.data, '\0', words.size);
        size_t size = end == NULL ? words.size : (size_t)(end - words.data);

        launch = launch_add_word(launch, bytes_of(words.data, size));
        words = bytes_skip(words, MIN(size + 1, words.size));
    }
    return launch;
}

/* An empty variable is treated as unset. */
static struct bytes value_of(launch_getenv_function *get, const char *name)
{
    const char *value = get(name);

    return bytes_text(value == NULL ? "" : value);
}

/* Adds the variable's name and value to the hash. Returns false if the variable is unset. */
static bool add_variable(launch_getenv_function *get, const char *name, uint64_t *launch)
{
    struct bytes value = value_of(get, name);

    *launch = launch_add_word(launch_add_word(*launch, bytes_text(name)), value);
    return value.size > 0;
}

/* A launcher that names no job is identified by the launcher around it. Both must then have `size`
 * tasks, because one outer job could otherwise contain several groups. */
static bool find_job(launch_getenv_function *get, uint32_t size, uint64_t *launch)
{
    for (size_t i = 0; i < COUNT_OF(launchers); i++) {
        const struct launcher *l = &launchers[i];
        struct bytes text = value_of(get, l->tasks);
        uint64_t job = LAUNCH_EMPTY;
        uint64_t tasks;

        if (text.size == 0) {
            continue;
        }
        if (!bytes_to_u64(text, &tasks) || tasks != size) {
            return false;
        }
        if (add_variable(get, l->job, &job) &&
                (l->step == NULL || add_variable(get, l->step, &job))) {
            *launch = job;
            return true;
        }
    }
    return false;
}

bool launch_from_environment(launch_getenv_function *get, uint32_t size, uint64_t *launch)
{
    struct bytes job = value_of(get, "WEFT_JOB");

    if (job.size == 0) {
        return find_job(get, size, launch);
    }
    *launch = launch_add_word(LAUNCH_EMPTY, job);
    return true;
}
