/* The high-water mark of the batches that a directory has handed out, in the file .STAGE.taken.
 *
 * A reader removes the batches up to its program's stored number. If two readers share that number
 * by mistake, one of them would remove batches that nobody has processed. The mark reveals this,
 * because a program cannot have processed a batch that it has not received.
 *
 * A mark that is too low would refuse a correct program, and a sync for each batch would be too
 * slow. The mark is therefore valid only on the machine and during the boot that wrote it, and not
 * in a copy of the directory. Without a valid mark, the program's number is trusted. The file has
 * one line of a fixed length, which is overwritten in place:
 *
 *     EPOCH INODE BOOT_ID
 *
 * Only the holder of the directory's lock may call the functions that take a directory. */
#pragma once

#include "clients/c/exactly_once/files/batch_files_posix.h"

enum {
    TAKEN_MARK_BOOT_ID_BYTES = 36,
};

/* It does not change after taken_mark_init, so any thread may use it. */
struct taken_mark {
    char name[COMMIT_NAME_BYTES];
    char boot_id[TAKEN_MARK_BOOT_ID_BYTES + 1]; /* If it is empty, no mark is valid. */
};

void taken_mark_init(struct taken_mark *m, const char *stage);

/* Accepts the program's stored number, and raises the mark to it. Fails with ERR_INVALID if that
 * number is above the mark, and would remove a batch. `oldest` is the lowest epoch of a waiting or
 * unsettled batch, or UINT64_MAX. */
int taken_mark_accept(const struct taken_mark *m, const struct batch_files *files, uint64_t after,
        uint64_t oldest, struct error *err);

/* Call this before the program receives a batch. If the mark cannot be written, it is removed. */
void taken_mark_write(const struct taken_mark *m, int directory_fd, uint64_t epoch);

void taken_mark_remove(const struct taken_mark *m, int directory_fd);
