/* The commands that inspect or change a cluster by sending requests to the local node. */
#pragma once

#include "cli/common/ask.h"
#include "cli/common/show.h"

struct progress;

int cmd_request(const struct cli *cli); /* handles the commands that get a single answer */
int cmd_members(const struct cli *cli);
int cmd_stages(const struct cli *cli);
int cmd_forget_partitions(const struct cli *cli); /* forget partition, forget stage */
int cmd_kv_set(const struct cli *cli);
int cmd_kv_watch(const struct cli *cli);
int cmd_keys_gen(const struct cli *cli);
int cmd_keys_change(const struct cli *cli); /* add, use, remove, rotate */

/* Shows what a command is waiting for, and pauses briefly before the command repeats its
 * request. Returns false once the deadline has passed. */
bool cmd_wait(
        struct progress *progress, uint64_t began_ms, uint64_t deadline_ms, const char *sentence);

/* Returns the deadline for a request that a command repeats now. A request that begins just before
 * the command's deadline still gets its answer, so that the command can report what is missing. */
uint64_t cmd_repeat_deadline_ms(uint64_t deadline_ms);

/* Sets `id` from `text`, which is an id or the name of exactly one member. Does nothing if `text` is
 * NULL. Returns 0, or the exit code after a message. */
int cmd_find_node(const struct cli *cli, const char *text, uint64_t *id);

/* Prints an answer as JSON, or else with `view` unless that is NULL. Some views show the names of
 * nodes. These are requested through `client`, which invalidates that client's previous answer. */
void cmd_print_answer(
        const struct cli *cli, show_view *view, struct bytes json, struct client *client);
