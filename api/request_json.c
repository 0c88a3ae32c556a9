#include "api/request_json.h"

#include <json-c/json.h>

#include "base/hash.h"
#include "base/keyring.h"
#include "base/text/json_walk.h"
#include "base/text/read_json.h"
#include "shuffle/wire/wire.h"

/* The largest number in a report. Any JSON reader can represent it, and sums cannot overflow. */
#define REPORT_NUMBER_MAX ((INT64_C(1) << 53) - 1)

static int find_command(struct bytes name, enum request_command *command, struct error *err)
{
    const char *known;

    *command = 0;
    while ((known = request_name(*command)) != NULL) {
        if (bytes_equal_text(name, known)) {
            return 0;
        }
        (*command)++;
    }
    name = request_excerpt(name);
    return error_set(err, ERR_INVALID, "there is no command \"%.*s\"", (int)name.size,
            (const char *)name.data);
}

/* Reads a number that is a string of digits; an absent or empty one is 0. */
static int read_digits(
        struct json_object *object, const char *name, uint64_t *number, struct error *err)
{
    struct bytes digits = json_text(object, name);

    if (digits.size > 0 && !bytes_to_u64(digits, number)) {
        digits = request_excerpt(digits);
        return error_set(err, ERR_INVALID, "the %s \"%.*s\" is not a number from 0 to 2^64-1", name,
                (int)digits.size, (const char *)digits.data);
    }
    return 0;
}

/* Reads a boolean, which may also be written as 0 or 1. Returns false for any other value. */
static bool read_flag(struct json_object *object, const char *name, bool *value)
{
    struct json_object *flag = json_field(object, name);
    int64_t number = json_object_get_int64(flag);

    *value = number == 1;
    return flag == NULL || json_object_is_type(flag, json_type_boolean) ||
           (json_object_is_type(flag, json_type_int) && (number == 0 || number == 1));
}

/* Reads the options of a new KV entry, and rejects the fields that would otherwise count as an
 * empty text, or as false. */
static int read_new_entry(struct request *r, struct json_object *object, struct error *err)
{
    struct json_object *value;

    if (json_object_object_get_ex(object, "value", &value) &&
            !json_object_is_type(value, json_type_string)) {
        return error_set(err, ERR_INVALID, "the value of a KV entry must be a JSON string");
    }
    if (!read_flag(object, "ttl", &r->ttl) || !read_flag(object, "keep", &r->keep)) {
        return error_set(err, ERR_INVALID, "\"ttl\" and \"keep\" must be true or false");
    }
    return 0;
}

static int read_nodes(struct request *r, struct json_object *object, struct error *err)
{
    struct json_object *nodes = json_field(object, "nodes");
    bool are_strings = json_count(nodes) > 0;

    for (size_t i = 0; are_strings && i < json_count(nodes); i++) {
        struct json_object *id = json_item(nodes, i);

        are_strings = json_object_is_type(id, json_type_string);
        if (are_strings && request_add_node(r, json_string(id), err) != 0) {
            return ERR_INVALID;
        }
    }
    return are_strings ? 0
                       : error_set(err, ERR_INVALID,
                                 "\"nodes\" must be an array of one or more node ids, each a "
                                 "string of digits");
}

/* An absent index must not be mistaken for partition 0. */
static int read_partition(struct request *r, struct json_object *object, struct error *err)
{
    struct json_object *partition = json_field(object, "partition");

    if (!json_object_is_type(partition, json_type_int)) {
        return error_set(err, ERR_INVALID,
                "\"partition\" must be a number, such as 2 for the partition 2/3");
    }
    return request_read_partition(
            bytes_text(json_object_get_string(partition)), &r->partition, err);
}

/* The empty key is a valid key, so an absent one must not be mistaken for it. */
static int read_hash(struct request *r, struct json_object *object, struct error *err)
{
    struct json_object *hash = json_field(object, "hash");

    if (hash == NULL && json_object_is_type(json_field(object, "key"), json_type_string)) {
        r->hash = hash_xxh3(r->key);
        return 0;
    }
    return bytes_to_u64(json_string(hash), &r->hash)
                   ? 0
                   : error_set(err, ERR_INVALID,
                             "the request owner needs either \"key\", a string, or \"hash\", a "
                             "string of digits from 0 to 2^64-1");
}

static int read_report_field(struct request_report *report, const struct row_field *field,
        struct json_object *value, struct error *err)
{
    int64_t number = json_object_get_int64(value);

    if (field->type == ROW_TEXT) {
        if (!json_object_is_type(value, json_type_string)) {
            return error_set(err, ERR_INVALID, "\"%s\" must be a string", field->name);
        }
        *row_text(report, field) = json_string(value);
        return 0;
    }
    if (!json_object_is_type(value, json_type_int) || number < 0 || number > REPORT_NUMBER_MAX) {
        return error_set(
                err, ERR_INVALID, "\"%s\" must be a whole number from 0 to 2^53-1", field->name);
    }
    *row_number(report, field) = (uint64_t)number;
    return 0;
}

static int check_partition(struct request_progress *p, struct error *err)
{
    if (p->partitions == 0 || (p->partition == ROW_UNKNOWN && p->partitions == ROW_UNKNOWN)) {
        p->partition = p->partitions = ROW_UNKNOWN;
    } else if (p->partition >= p->partitions || p->partitions > SHUFFLE_PARTITIONS_MAX) {
        return error_set(err, ERR_INVALID,
                "\"partition\" must be less than \"partitions\", which can be at most %d",
                SHUFFLE_PARTITIONS_MAX);
    }
    return 0;
}

int request_read_report(
        struct request_report *report, struct json_object *object, struct error *err)
{
    *report = request_report_empty();
    for (const struct row_field *field = request_report_fields; field->name != NULL; field++) {
        struct json_object *value = json_field(object, field->name);

        if (value != NULL && read_report_field(report, field, value, err) != 0) {
            return ERR_INVALID;
        }
    }
    /* Any kind of error other than "disk", including none, is an error of the program. */
    request_report_set_error(report, report->error, request_report_has_disk_error(report));
    report->is_final = json_flag(object, "is_final");
    if (report->directory.size > 0 && report->directory.data[0] != '/' &&
            !request_report_kind_is_database(report->kind)) {
        return error_set(err, ERR_INVALID, "\"directory\" must be an absolute path");
    }
    if (report->to.size > 0 && !shuffle_wire_is_stage(report->to)) {
        return error_set(err, ERR_INVALID, "\"to\" must be the name of a stage");
    }
    return check_partition(&report->progress, err);
}

static int read_source(struct request *r, struct json_object *object, struct error *err)
{
    const char *known;

    if (!shuffle_wire_is_stage(r->stage) || (r->name.size > 0 && !shuffle_wire_is_stage(r->name))) {
        return error_set(err, ERR_INVALID,
                "the name of a stage or source must be 1 to 64 letters, digits, dots, dashes or "
                "underscores");
    }
    r->source.error = json_text(object, "error");
    for (; (known = request_source_state_name(r->source.state)) != NULL; r->source.state++) {
        if (bytes_equal_text(json_text(object, "state"), known)) {
            return read_digits(object, "run", &r->source.run, err);
        }
    }
    return error_set(
            err, ERR_INVALID, "\"state\" must be running, waiting, losing, stopped or failed");
}

static int read_end(struct request_end *end, struct json_object *object, struct error *err)
{
    end->exit_code = json_number(object, "exit_code");
    end->signal = json_number(object, "signal");
    end->was_stopped = json_flag(object, "was_stopped");
    if (end->exit_code > UINT8_MAX || end->signal > UINT8_MAX) {
        return error_set(err, ERR_INVALID, "\"exit_code\" and \"signal\" can be at most 255");
    }
    return 0;
}

static int read_fields(struct request *r, struct json_object *object, struct error *err)
{
    struct bytes node = json_text(object, "node");

    r->key = json_text(object, "key");
    r->value = json_text(object, "value");
    r->prefix = json_text(object, "prefix");
    r->stage = json_text(object, "stage");
    r->name = json_text(object, "name");
    r->address = json_text(object, "address");
    r->reason = json_text(object, "reason");
    r->wait = json_number(object, "wait");
    r->all = json_flag(object, "all");
    r->dead = json_flag(object, "dead");
    r->exact = json_flag(object, "exact");
    r->force = json_flag(object, "force");
    if (node.size > 0 && request_read_node(node, &r->node, err) != 0) {
        return ERR_INVALID;
    }
    if (read_digits(object, "epoch", &r->epoch, err) != 0 ||
            read_digits(object, "checkpoint", &r->checkpoint, err) != 0) {
        return ERR_INVALID;
    }
    if (find_command(json_text(object, "cmd"), &r->command, err) != 0) {
        return ERR_INVALID;
    }
    switch (r->command) {
    case REQUEST_KV_SET:
        return read_new_entry(r, object, err);
    case REQUEST_FORGET_NODE:
        return read_nodes(r, object, err);
    case REQUEST_FORGET_PARTITION:
        return read_partition(r, object, err);
    case REQUEST_OWNER:
        return read_hash(r, object, err);
    case REQUEST_PROGRAM_ENDED:
        return read_end(&r->end, object, err);
    case REQUEST_SOURCE_STATUS:
        return read_source(r, object, err);
    case REQUEST_STATUS:
        return json_field(object, "directory") == NULL
                       ? 0
                       : request_read_report(&r->report, object, err);
    default:
        return 0;
    }
}

/* Parses a request about cluster keys without json-c. Such a request may contain a cluster key,
 * and json-c leaves copies of every string in freed memory. */
static int parse_keys_request(struct request *r, struct bytes object, struct error *err)
{
    struct bytes command = json_walk_field(object, "cmd");
    struct writer w = writer_of(r->secret, sizeof(r->secret));

    *r = (struct request){.document = NULL};
    if (!json_walk_text(json_walk_field(object, "key"), &w)) {
        w.size = 0; /* Treat a missing or overlong cluster key as empty. */
    }
    r->key = writer_bytes(&w);
    return find_command(bytes_of(command.data + 1, command.size - 2), &r->command, err);
}

static bool is_cluster_keys_request(struct bytes json, struct bytes *object)
{
    return json_walk_document(json, object) &&
           bytes_starts_with(json_walk_field(*object, "cmd"), bytes_text("\"keys"));
}

int request_parse(struct request *r, struct bytes json, struct error *err)
{
    struct bytes object;
    int code;

    if (is_cluster_keys_request(json, &object)) {
        code = parse_keys_request(r, object, err);
    } else {
        *r = (struct request){.document = json_parse(json)};
        code = json_object_is_type(r->document, json_type_object)
                       ? read_fields(r, r->document, err)
                       : error_set(err, ERR_INVALID, "a request must be one JSON object");
    }
    if (code != 0) {
        request_close(r);
    }
    return code;
}

void request_close(struct request *r)
{
    json_close(r->document);
    keyring_wipe(r, sizeof(*r));
}
