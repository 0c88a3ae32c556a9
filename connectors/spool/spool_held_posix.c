#include "connectors/spool/spool_held_posix.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/files/descriptor_posix.h"

enum {
    HOLD_S = 24 * 60 * 60,
    FORMER_NAME_BYTES = 186, /* So much of the former name always fits after the numbers. */
};

int spool_held_add(struct directory *d, const struct spool_file *file)
{
    char name[DIRECTORY_NAME_BYTES];
    uint64_t now_s = (uint64_t)time(NULL);
    int rc;

    do {
        (void)snprintf(name, sizeof(name),
                SPOOL_HELD_PREFIX "%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%.*s", now_s++,
                file->status.size, file->status.modified_ns, FORMER_NAME_BYTES,
                spool_format_former_name(file));
        rc = d->ops->rename_exclusive(d, file->name, name);
    } while (rc == DIRECTORY_EXISTS);
    return rc;
}

/* Returns true if the entry is a held file that has changed. Removes one whose day is over. */
static bool check_file(struct directory *d, const struct spool_report *report, const char *name)
{
    const char *numbers = name + strlen(SPOOL_HELD_PREFIX);
    struct bytes rest = bytes_text(numbers);
    char kept[DIRECTORY_NAME_BYTES];
    struct file_status sent = {0};
    struct file_status status;
    uint64_t held_s;
    int rc;

    if (!bytes_to_u64(bytes_cut(&rest, '-'), &held_s) ||
            !bytes_to_u64(bytes_cut(&rest, '-'), &sent.size) ||
            !bytes_to_u64(bytes_cut(&rest, '-'), &sent.modified_ns)) {
        return false;
    }
    rc = d->ops->stat(d, name, &status);
    if (rc == 0 && !directory_is_unmodified(sent, status)) {
        (void)snprintf(kept, sizeof(kept), ".kept-%s", numbers);
        rc = d->ops->rename_exclusive(d, name, kept);
        spool_report_line(report, true,
                "%s/%.*s was modified after it was sent, and only its first %" PRIu64
                " bytes are committed; it is kept as %s/%s",
                d->path, (int)rest.size, (const char *)rest.data, sent.size, d->path,
                rc == 0 ? kept : name);
        return true;
    }
    /* A link whose target is gone cannot be examined, and is removed too. */
    if ((rc == 0 || rc == ERR_NOT_FOUND) && (uint64_t)time(NULL) >= held_s + HOLD_S) {
        (void)d->ops->remove(d, name);
    }
    return false;
}

size_t spool_held_check(struct directory *d, const struct spool_report *report, uint64_t *kept)
{
    DIR *list = descriptor_list(d->fd);
    const struct dirent *entry;
    size_t count = 0;

    if (list == NULL) {
        return 0;
    }
    while ((entry = readdir(list)) != NULL) {
        if (bytes_starts_with(bytes_text(entry->d_name), bytes_text(SPOOL_HELD_PREFIX))) {
            count++;
            *kept += check_file(d, report, entry->d_name) ? 1 : 0;
        }
    }
    (void)closedir(list);
    return count;
}
