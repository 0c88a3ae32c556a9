#include "node/http/usage_uv.h"

#include <dirent.h>
#include <sys/resource.h>

#include <uv.h>

static uint64_t count_descriptors(void)
{
    DIR *directory = opendir("/proc/self/fd");
    uint64_t count = 0;

    while (directory != NULL && readdir(directory) != NULL) {
        count++;
    }
    if (directory != NULL) {
        (void)closedir(directory);
    }
    /* Do not count ".", ".." and the directory's own descriptor. */
    return count > 3 ? count - 3 : 0;
}

void usage_measure(struct node_process_stats *facts)
{
    struct rlimit limit = {.rlim_cur = 0};
    uv_rusage_t usage;
    size_t resident_bytes = 0;

    (void)uv_getrusage(&usage);
    (void)uv_resident_set_memory(&resident_bytes);
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    facts->cpu_s = (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
                   (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
    facts->resident_bytes = resident_bytes;
    facts->descriptors = count_descriptors();
    facts->descriptors_max = limit.rlim_cur;
}
