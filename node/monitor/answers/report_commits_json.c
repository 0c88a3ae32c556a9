/* Reports about the voters, for `info` and `forget_node`. */
#include "node/monitor/answers/report_json.h"

#include <json-c/json.h>

#include "node/monitor/answers/report_internal.h"

/* Two sides that have diverged under one history id have different leaders. */
static void add_proposer(struct json_object *object, const struct commit_log *log)
{
    const struct commit_range none = {.leader = 0};
    const struct commit_range *latest = log->count > 0 ? &log->ranges[log->count - 1] : &none;

    json_add_digits_or_null(object, "proposer", latest->leader);
    json_add_digits_or_null(object, "proposer_generation", latest->generation);
}

void report_add_voters(struct json_object *object, const struct node *n)
{
    const struct commit_roster *roster = &n->commit.decided.roster;
    struct json_object *rows;
    struct error why;

    json_add_digits_or_null(object, "history", roster->history);
    add_proposer(object, &n->commit.decided.log);
    rows = json_add_array(object, "voters");
    for (size_t i = 0; i < roster->voters_count; i++) {
        struct json_object *row = json_append_object(rows);

        json_add_digits(row, "id", roster->voters[i].id);
        json_add_flag(row, "present", commit_voter_is_present(&n->commit, &roster->voters[i]));
    }
    json_add_text_or_null(object, "voters_obstacle",
            commit_keeper_rule_is_required(&n->commit, &why) ? why.text : "");
}

/* Returns true if the request led to a forced recovery. The request alone does not show that,
 * because the majority may have returned or been lost while the request was waiting. */
static bool has_recovered(const struct commit_roster *roster, const struct commit_forget *command)
{
    return command->is_forced && roster->history != command->history &&
           (command->is_recovery || roster->former_history != 0);
}

char *report_forgotten_nodes(const struct node *n, const struct local_forget *forget)
{
    struct json_object *object = json_object_new_object();
    struct json_object *removed = json_add_array(object, "removed");
    struct json_object *not_voters = json_add_array(object, "not_voters");

    for (size_t i = 0; i < forget->command.count; i++) {
        json_append_id(forget->was_voter[i] ? removed : not_voters, forget->command.ids[i]);
    }
    json_add_flag(object, "recovered", has_recovered(&n->commit.decided.roster, &forget->command));
    json_add_digits(object, "epoch", commit_head(&n->commit));
    report_add_voters(object, n);
    return json_finish(object);
}
