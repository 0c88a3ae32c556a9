/* Translates between the ids and the names of nodes, in arguments and in printed answers. */
#include "cli/admin/admin.h"

#include <unistd.h>

#include "api/client_posix.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "cli/admin/stages_json.h"

enum {
    CELL_BYTES = 512,
    NAMES_MS = 1000, /* A table is printed without names if the node takes longer to list them. */
    /* A new member is not live before its first few heartbeats, but is not silent for this long. */
    DEAD_SILENCE_MS = 2000,
};

static const struct request list_members = {.command = REQUEST_MEMBERS};

int cmd_find_node(const struct cli *cli, const char *text, uint64_t *id)
{
    struct client client;
    struct client_answer answer;
    struct json_object *members;
    size_t count = 0;
    int code;

    if (text == NULL || bytes_to_u64(bytes_text(text), id)) {
        return CMD_EXIT_DONE;
    }
    code = cmd_ask(cli, &list_members, "gossip_id", cmd_deadline_ms(cli_timeout_ms(cli)), &client,
            &answer);
    if (code != CMD_EXIT_DONE) {
        return code;
    }
    members = json_parse(answer.json);
    for (size_t i = 0; i < json_count(members); i++) {
        if (bytes_equal_text(json_text(json_item(members, i), "name"), text) &&
                bytes_to_u64(json_text(json_item(members, i), "id"), id)) {
            count++;
        }
    }
    json_close(members);
    client_close(&client);
    if (count == 1) {
        return CMD_EXIT_DONE;
    }
    return cmd_fail(CMD_EXIT_USAGE, "\"%s\" is %s weft members", text,
            count == 0 ? "not a node id or the name of a known member; see"
                       : "the name of several nodes; use an id from");
}

/* Replaces the id in this field of each row with a text such as "2 (beta)". */
static void name_column(struct json_object *rows, const char *field, struct json_object *members)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct bytes id = json_text(json_item(rows, i), field);
        struct bytes name = bytes_text("");
        char text[CELL_BYTES];

        for (size_t k = 0; id.size > 0 && name.size == 0 && k < json_count(members); k++) {
            if (bytes_equal(json_text(json_item(members, k), "id"), id)) {
                name = json_text(json_item(members, k), "name");
            }
        }
        if (name.size > 0) {
            (void)snprintf(text, sizeof(text), "%.*s (%.*s)", (int)id.size, (const char *)id.data,
                    (int)name.size, (const char *)name.data);
            json_add_text(json_item(rows, i), field, text);
        }
    }
}

static bool is_dead(struct json_object *member)
{
    if (json_flag(member, "live") || json_flag(member, "dismissed") ||
            bytes_equal_text(json_text(member, "state"), "left")) {
        return false;
    }
    return json_field(member, "last_heard_ms") == NULL ||
           json_number(member, "last_heard_ms") >= DEAD_SILENCE_MS;
}

/* The programs of a dead node are missing from its stages, often without any other trace. */
static void add_dead_nodes(struct json_object *shown, struct json_object *members)
{
    struct json_object *rows = json_add_array(shown, "dead_nodes");

    for (size_t i = 0; i < json_count(members); i++) {
        struct json_object *member = json_item(members, i);

        if (json_text(member, "id").size > 0 && is_dead(member)) {
            json_add_bytes(json_append_object(rows), "node", json_text(member, "id"));
        }
    }
    name_column(rows, "node", members);
}

static void show_with_names(show_view *view, struct bytes json, const struct columns_style *style,
        struct client *client)
{
    struct json_object *shown = json_parse(json);
    struct json_object *stages = json_field(shown, "stages");
    struct json_object *members = NULL;
    struct client_answer answer;

    client_call(client, &list_members);
    if (client_wait_full_answer(client, client_now_ms() + NAMES_MS, &answer, NULL) == 0) {
        members = json_parse(answer.json);
    }
    name_column(shown, "node", members);
    name_column(shown, "leader", members);
    name_column(shown, "last_acked", members);
    name_column(json_field(shown, "shuffle.peers"), "id", members);
    name_column(json_field(shown, "commits.names"), "node", members);
    for (size_t i = 0; i < json_count(stages); i++) {
        name_column(json_field(json_item(stages, i), "source_rows"), "node", members);
    }
    if (stages != NULL) {
        add_dead_nodes(shown, members);
    }
    view(shown, style, stdout);
    json_close(members);
    json_close(shown);
}

/* A script may split the lines of a plain table at spaces, so that has names only on a terminal. */
static bool has_names(show_view *view)
{
    if (view == show_keys || view == show_checkpoints) {
        return isatty(STDOUT_FILENO) != 0;
    }
    return view == show_info || view == stages_show_all || view == stages_show_one;
}

void cmd_print_answer(
        const struct cli *cli, show_view *view, struct bytes json, struct client *client)
{
    struct columns_style style = cmd_style(stdout);

    if (cli_is_json(cli)) {
        columns_put_json(json, stdout);
        (void)putchar('\n');
    } else if (has_names(view)) {
        show_with_names(view, json, &style, client);
    } else if (view != NULL) {
        show_answer(view, json, &style, stdout);
    }
}
