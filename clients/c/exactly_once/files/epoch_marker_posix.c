#include "clients/c/exactly_once/files/epoch_marker_posix.h"

#include <fcntl.h>
#include <stdio.h>

#include "base/files/descriptor_posix.h"
#include "base/files/listing_posix.h"

void epoch_marker_name(const struct commit_file *file, const char *suffix,
        char name[static EPOCH_MARKER_NAME_BYTES])
{
    char stem[COMMIT_NAME_BYTES];

    commit_files_unfinished_name(file, stem);
    (void)snprintf(name, EPOCH_MARKER_NAME_BYTES, "%s%s", stem, suffix);
}

bool epoch_marker_read(int fd, struct bytes stage, const char *suffix, struct commit_file *marker)
{
    struct listing list = listing_open(fd);
    struct commit_file found;

    *marker = (struct commit_file){.epoch = 0};
    while (listing_next(&list)) {
        if (commit_files_parse_suffixed(&found, stage, list.name, suffix) &&
                found.epoch > marker->epoch) {
            *marker = found;
        }
    }
    return listing_close(&list) || listing_was_removed(&list);
}

void epoch_marker_advance(int fd, mode_t mode, const char *suffix, const struct commit_file *known,
        const struct commit_file *file)
{
    char name[EPOCH_MARKER_NAME_BYTES];
    char known_name[EPOCH_MARKER_NAME_BYTES];
    struct commit_file found;
    struct listing list;
    bool is_recorded = false;

    epoch_marker_name(file, suffix, name);
    if (known != NULL && known->epoch != 0 && known->epoch < file->epoch) {
        epoch_marker_name(known, suffix, known_name);
        if (renameat(fd, known_name, fd, name) == 0) {
            return;
        }
    }
    list = listing_open(fd);
    while (listing_next(&list)) {
        if (commit_files_parse_suffixed(&found, bytes_text(file->stage), list.name, suffix)) {
            is_recorded |= found.epoch >= file->epoch || renameat(fd, list.name, fd, name) == 0;
        }
    }
    (void)listing_close(&list);
    if (list.stream != NULL && !is_recorded) {
        int created = descriptor_create(fd, name, O_WRONLY | O_EXCL, mode);

        descriptor_close(&created);
    }
}
