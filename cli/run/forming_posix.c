#include "cli/run/forming_posix.h"

#include <inttypes.h>
#include <poll.h>
#include <string.h>

#include "api/client_posix.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "connectors/common/cmd.h"
#include "connectors/common/progress_posix.h"
#include "node/core/state/node_keys.h"

enum {
    POLL_MS = 1000,
    POLLS_PER_REPORT = 5,
    ANSWER_MS = 5000,
    LINE_BYTES = 2048,
};

static void append(char line[static LINE_BYTES], const char *separator, struct bytes text)
{
    if (text.size > 0) {
        format_append(
                line, LINE_BYTES, "%s%.*s", separator, (int)text.size, (const char *)text.data);
    }
}

static void describe(struct json_object *group, char line[static LINE_BYTES])
{
    struct json_object *members = json_field(group, "members");
    uint64_t joining = json_number(group, "joining");
    uint64_t size = json_number(group, "size");

    append(line, "group ", json_text(group, "name"));
    if (joining >= size || json_number(group, "running") > 0) {
        append(line, " has not formed: ", json_text(group, "wait"));
        return;
    }
    format_append(line, LINE_BYTES, " still lacks %" PRIu64 " of its %" PRIu64 " members",
            size - joining, size);
    for (size_t i = 0; i < json_count(members); i++) {
        struct bytes name = json_text(json_item(members, i), "name");

        append(line, i == 0 ? "; it has members on " : ", ",
                name.size > 0 ? name : json_text(json_item(members, i), "node"));
    }
}

/* Prints the line with the fault that the node knows, unless that would repeat `reported`. */
static void print_once(
        const char *socket, char line[static LINE_BYTES], char reported[static LINE_BYTES])
{
    struct error cause = progress_ask_cause(socket);

    append(line, "", bytes_text(cause.text));
    if (strcmp(line, reported) != 0) {
        cmd_notice("%s", line);
        memcpy(reported, line, LINE_BYTES);
    }
}

/* Reports the first stage in which the node's peer waits for others. Returns false if none does. */
static bool report_peers(const char *socket, char reported[static LINE_BYTES])
{
    struct json_object *stages =
            cmd_query(socket, &(struct request){.command = REQUEST_STAGES}, ANSWER_MS);
    char line[LINE_BYTES] = "";

    for (size_t i = 0; i < json_count(stages); i++) {
        uint64_t missing = json_number(json_item(stages, i), "missing_peers");

        if (missing > 0) {
            (void)snprintf(line, sizeof(line), "the program is waiting for %" PRIu64 " more peer%s",
                    missing, missing == 1 ? "" : "s");
            append(line, " of stage ", json_text(json_item(stages, i), "name"));
            print_once(socket, line, reported);
            break;
        }
    }
    json_close(stages);
    return line[0] != '\0';
}

static void report_first_peer(
        const char *const *sockets, size_t count, char reported[static LINE_BYTES])
{
    for (size_t i = 0; i < count; i++) {
        if (report_peers(sockets[i], reported)) {
            return;
        }
    }
}

/* Reports the group of a KV entry. */
static void report_group(const char *socket, struct bytes key, char reported[static LINE_BYTES])
{
    size_t prefix = strlen(NODE_GROUP_PREFIX);
    const struct request request = {
            .command = REQUEST_PIPELINE, .stage = {key.data + prefix, key.size - prefix}};
    struct json_object *answer = cmd_query(socket, &request, ANSWER_MS);
    struct json_object *group = json_item(json_field(answer, "groups"), 0);
    char line[LINE_BYTES] = "";

    if (json_number(group, "joining") > 0 && json_text(group, "wait").size > 0) {
        describe(group, line);
        print_once(socket, line, reported);
    }
    json_close(answer);
}

_Noreturn void forming_report(const char *const *sockets, size_t count)
{
    const struct request list = {.command = REQUEST_KV_LS, .prefix = bytes_text(NODE_GROUP_PREFIX)};
    char reported[LINE_BYTES] = "";
    char watched[LINE_BYTES] = ""; /* The entry's value, which is different for each member. */
    unsigned polls = 0;

    for (;;) {
        struct json_object *entries = NULL;
        struct json_object *entry = NULL;
        const char *socket = NULL;

        (void)poll(NULL, 0, POLL_MS);
        for (size_t i = 0; i < count && entry == NULL; i++) {
            json_close(entries);
            socket = sockets[i];
            entries = cmd_query(socket, &list, ANSWER_MS);
            entry = json_item(entries, 0);
        }
        if (!bytes_equal_text(json_text(entry, "value"), watched)) {
            watched[0] = '\0';
            append(watched, "", json_text(entry, "value"));
            polls = 0;
        }
        polls = (polls + 1) % POLLS_PER_REPORT;
        if (polls == 0 && entry != NULL) {
            report_group(socket, json_text(entry, "key"), reported);
        } else if (polls == 0) {
            report_first_peer(sockets, count, reported);
        }
        json_close(entries);
    }
}
