/* What a pipe does. The owner keeps all of it valid until the pipe has ended. */
#pragma once

#include "api/client_posix.h"
#include "clients/c/exactly_once/files/commit_files.h"
#include "connectors/send/send_posix.h"

struct pipe_options {
    const char *stage; /* The stage of the input. */
    const char *directory;
    char *const *command; /* The program, with its arguments and NULL. */
    struct commit_partition partition; /* Its count is 0 if the pipe has none. */
    uint32_t sources; /* The input ends after this many sources, or never if this is 0. */
    const char *source_names; /* The list of those sources, or NULL if they are only counted. */
    uint32_t interval_ms; /* The commit interval of the input, or 0 for the default. */
    uint64_t part_bytes; /* A third of --max-bytes. */
    uint64_t failures_max; /* Input is set aside after this many failed runs, unless this is 0. */
    bool is_ok_exit[256]; /* The exit codes of the program that mean success. */
    const char *ok_exits; /* The user's list of those codes, or NULL. */
    uint64_t timeout_ms; /* The limit of each wait for the directory or the node, or 0. */
    struct send_options send; /* How the output is sent. The pipe adds its spool. */
    /* Waits for the node and connects to it. Returns 0, or the exit code after a message. */
    int (*connect)(const void *context, uint64_t deadline_ms, struct client *client);
    const void *context;
};
