#include "clients/records/spool/spool_plan_posix.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    FILE_MODE = 0666,
};

static const char PLAN_FILE[] = SPOOL_SOURCE_FILE ".plan";

static FILE *open_plan(int directory, int flags, const char *mode)
{
    int fd = openat(directory, PLAN_FILE, flags | O_CLOEXEC, FILE_MODE);
    FILE *plan = fd < 0 ? NULL : fdopen(fd, mode);

    if (plan == NULL && fd >= 0) {
        (void)close(fd);
    }
    return plan;
}

bool spool_plan_store(
        int directory, uint64_t serial, const struct spool_entry *const *files, size_t count)
{
    FILE *plan = open_plan(directory, O_WRONLY | O_CREAT | O_TRUNC, "w");
    bool ok;

    if (plan == NULL) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        (void)fprintf(plan, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %s%c", serial + i,
                files[i]->version.size, files[i]->version.modified_ns, files[i]->name, '\0');
    }
    ok = fflush(plan) == 0 && ferror(plan) == 0 && fsync(fileno(plan)) == 0;
    return fclose(plan) == 0 && ok && fsync(directory) == 0;
}

/* Returns the name in `entry` if it has this serial number and its file is unchanged. */
static const char *match_entry(int directory, const char *entry, uint64_t serial)
{
    struct bytes rest = bytes_text(entry);
    struct spool_version version;
    struct stat file;
    uint64_t number;
    const char *name;

    if (!bytes_to_u64(bytes_cut(&rest, ' '), &number) || number != serial ||
            !bytes_to_u64(bytes_cut(&rest, ' '), &version.size) ||
            !bytes_to_u64(bytes_cut(&rest, ' '), &version.modified_ns) || rest.size == 0 ||
            rest.size >= SPOOL_NAME_BYTES) {
        return NULL;
    }
    name = (const char *)rest.data;
    return strchr(name, '/') == NULL && fstatat(directory, name, &file, 0) == 0 &&
                           spool_listing_same_version(version, spool_listing_version(&file))
                   ? name
                   : NULL;
}

bool spool_plan_find(int directory, uint64_t serial, char name[static SPOOL_NAME_BYTES])
{
    FILE *plan = open_plan(directory, O_RDONLY, "r");
    const char *found = NULL;
    char *entry = NULL;
    size_t capacity = 0;

    if (plan == NULL) {
        return false;
    }
    while (found == NULL && getdelim(&entry, &capacity, '\0', plan) > 0) {
        found = match_entry(directory, entry, serial);
    }
    (void)snprintf(name, SPOOL_NAME_BYTES, "%s", found == NULL ? "" : found);
    free(entry);
    (void)fclose(plan);
    return name[0] != '\0';
}

void spool_plan_remove(int directory)
{
    (void)unlinkat(directory, PLAN_FILE, 0);
}
