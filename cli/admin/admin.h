/* The commands that inspect or change a cluster by sending requests to the local node. */
#pragma once

#include "cli/common/ask.h"
#include "cli/common/show.h"

int cmd_request(const struct cli *cli); /* handles the commands that get a single answer */
int cmd_members(const struct cli *cli);
int cmd_stages(const struct cli *cli);
int cmd_forget_partitions(const struct cli *cli); /* forget partition, forget stage */
int cmd_kv_set(const struct cli *cli);
int cmd_kv_watch(const struct cli *cli);
int cmd_keys_gen(const struct cli *cli);
int cmd_keys_change(const struct cli *cli); /* add, use, remove, rotate */

/* A state of the cluster for which a command waits. The caller sets the first four fields. */
struct cmd_goal {
    struct request request;
    const char *field; /* A field that the answer, or each of its items, must have. */
    /* Describes what an answer lacks. Returns false if the goal is reached. */
    bool (*show_missing)(struct json_object *answer, uint64_t wanted, FILE *out);
    uint64_t wanted;
    bool is_missing; /* These two fields hold the result of `show_missing` for the latest answer. */
    char missing[1024];
};

/* Works like cmd_ask, but repeats the request until the goal is reached or the deadline has passed.
 * In both cases, it returns 0 with the latest answer. */
int cmd_ask_until(const struct cli *cli, struct cmd_goal *goal, uint64_t deadline_ms,
        struct client *client, struct client_answer *answer);

/* Sets `id` from `text`, which is an id or the name of exactly one member. Does nothing if `text` is
 * NULL. Returns 0, or the exit code after a message. */
int cmd_find_node(const struct cli *cli, const char *text, uint64_t *id);

/* Prints an answer as JSON, or else with `view` unless that is NULL. Some views show the names of
 * nodes. These are requested through `client`, which invalidates that client's previous answer. */
void cmd_print_answer(
        const struct cli *cli, show_view *view, struct bytes json, struct client *client);
