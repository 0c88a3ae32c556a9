/* Which environments identify the launch of a group's member. */
#include <string.h>

#include "clients/c/groups/launch.h"
#include "tests/cmocka.h"

#define STEP(job, step, tasks)                                                                     \
    "SLURM_JOB_ID=" #job, "SLURM_STEP_ID=" #step, "SLURM_STEP_NUM_TASKS=" #tasks
#define OPEN_MPI(job, tasks) "PMIX_NAMESPACE=" #job, "OMPI_COMM_WORLD_SIZE=" #tasks
#define FLUX(job, tasks) "FLUX_JOB_ID=" #job, "FLUX_JOB_SIZE=" #tasks

/* The launch of a member of a group of four with these variables, or BY_ARGUMENTS. */
#define LAUNCH(...) launch_in((const char *[]){__VA_ARGS__, NULL})

enum {
    BY_ARGUMENTS = 0,
};

static const char **environment;

static char *get(const char *name)
{
    size_t size = strlen(name);

    for (const char **variable = environment; *variable != NULL; variable++) {
        if (strncmp(*variable, name, size) == 0 && (*variable)[size] == '=') {
            return (char *)(uintptr_t)(*variable + size + 1);
        }
    }
    return NULL;
}

static uint64_t launch_in(const char **variables)
{
    uint64_t launch = BY_ARGUMENTS;
    bool is_found;

    environment = variables;
    is_found = launch_from_environment(get, 4, &launch);
    assert_int_equal(is_found, launch != BY_ARGUMENTS);
    return launch;
}

TEST(weft_job_overrides_the_launcher_unless_it_is_empty)
{
    assert_int_equal(LAUNCH("WEFT_JOB=a", STEP(7, 0, 4)), launch_of_words(bytes_of("a", 2)));
    assert_int_equal(LAUNCH("WEFT_JOB=", STEP(7, 0, 4)), LAUNCH(STEP(7, 0, 4)));
}

TEST(jobs_and_steps_of_the_groups_size_are_different_launches)
{
    const uint64_t launches[] = {BY_ARGUMENTS, LAUNCH(STEP(7, 0, 4)), LAUNCH(STEP(7, 1, 4)),
            LAUNCH(STEP(1, 7, 4)), LAUNCH(OPEN_MPI(7, 4)), LAUNCH(OPEN_MPI(8, 4)),
            LAUNCH(FLUX(7, 4)), LAUNCH("PMI_SIZE=4", "PALS_APID=7")};

    for (size_t i = 0; i < sizeof(launches) / sizeof(launches[0]); i++) {
        for (size_t k = 0; k < i; k++) {
            assert_int_not_equal(launches[i], launches[k]);
        }
    }
}

TEST(job_of_another_size_or_a_mere_allocation_is_no_launch)
{
    assert_int_equal(LAUNCH(STEP(7, 0, 1)), BY_ARGUMENTS);
    assert_int_equal(LAUNCH(STEP(7, 0, 8)), BY_ARGUMENTS);
    assert_int_equal(LAUNCH(STEP(7, 0, 4x)), BY_ARGUMENTS);
    assert_int_equal(LAUNCH("SLURM_JOB_ID=7", "SLURM_NTASKS=4"), BY_ARGUMENTS);
    assert_int_equal(LAUNCH("PMI_SIZE=4"), BY_ARGUMENTS);
}

TEST(innermost_launcher_decides)
{
    /* mpirun starts some of its tasks itself, and the others through a step of helpers. */
    assert_int_equal(LAUNCH(OPEN_MPI(9, 4), STEP(7, 0, 3)), LAUNCH(OPEN_MPI(9, 4)));
    assert_int_equal(LAUNCH(FLUX(9, 4), STEP(7, 0, 4), "PMI_SIZE=4"), LAUNCH(FLUX(9, 4)));
    assert_int_equal(LAUNCH(OPEN_MPI(9, 8), STEP(7, 0, 4)), BY_ARGUMENTS);
    assert_int_equal(LAUNCH("PMI_SIZE=8", STEP(7, 0, 4)), BY_ARGUMENTS);
    assert_int_equal(LAUNCH("PMI_SIZE=4", STEP(7, 0, 4)), LAUNCH(STEP(7, 0, 4)));
}
