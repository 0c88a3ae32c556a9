/* The files of a committing sink: performs the steps of clients/c/exactly_once/files/commit_files.h
 * in one directory, for `weft recv --commit-to` and for batches (batch_sink_posix.c).
 *
 * Each file of CSV records begins with their header.
 *
 * Functions return 0, or ERR_IO with a message that names the file and the cause. */
#pragma once

#include "clients/c/exactly_once/files/sink_dir_posix.h"

struct commit_directory {
    struct commit_files files;
    struct sink_dir *dir; /* borrowed */
    struct sink_file current;
    struct sink_file marked; /* the marked segment, or the file that is being settled */
    struct bytes header; /* the first bytes of each file; borrowed, or empty */
    /* Bytes that have not been written back yet (base/files/descriptor_posix.h). */
    size_t pending_bytes;
    bool syncs_quickly; /* The latest sync of a segment was too quick to be worth a thread. */
};

/* `dir` tracks the files of `d` from now on, and closes them when it is closed. */
void commit_files_bind(struct commit_directory *d, struct sink_dir *dir);

/* Closes the unfinished files, which stay in the directory and lose their locks. */
void commit_files_release(struct commit_directory *d);

/* Performs the steps of the latest event; FILE_STEP_ECHO is left to the caller. */
int commit_files_perform(struct commit_directory *d, struct error *err);

/* Writes whole records to the current file. */
int commit_files_write(struct commit_directory *d, struct bytes records, struct error *err);
