/* Golden files: what the monitor reports at the end of each story.
 *
 * The folder `golden` has a file for each test file, with a paragraph for each story. A paragraph
 * contains the answer `pipeline` with a line for each row, and the metrics of all nodes about
 * stages and programs. To keep the files short, values that are null, false, empty or 0 are left
 * out. Values that depend on the simulation's timing are left out or shown as #.
 *
 * After an intended change, run the tests with WEFT_GOLDEN=write, and review the difference. */
#pragma once

#include <ctype.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/read_json.h"
#include "node/monitor/stages/gather.h"
#include "tests/sim/node/requests.h"

/* Replaces story_end. */
#define golden_end(w) golden_end_story(w, "tests/sim/monitor/golden/" TEST_FILE ".txt", __func__)

enum {
    GOLDEN_ROWS_MAX = 6, /* Further rows of an array are only counted. */
    GOLDEN_NODES_MAX = 4, /* The metrics of further nodes are left out. */
    GOLDEN_SERIES_MAX = 12, /* Further series of a node are left out. */
    GOLDEN_TEXT_BYTES = 300, /* Longer texts are cut. */
};

static inline bool golden_contains_any(const char *name, const char *const *parts, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strstr(name, parts[i]) != NULL) {
            return true;
        }
    }
    return false;
}

static inline bool golden_depends_on_timing(const char *name)
{
    static const char *const parts[] = {"_ms", "_seconds", "_percent", "epoch", "generation",
            "counters_id", "records_in", "records_out", "records_total", "bytes_total",
            "waiting_bytes", "taken_per_minute"};

    return strcmp(name, "records") == 0 || golden_contains_any(name, parts, COUNT_OF(parts));
}

/* Returns the length of a duration such as "4.2 s" or "3m 05s" at the start of the text, or 0. */
static inline size_t golden_duration_size(const char *text)
{
    static const char *const units[] = {" ms", " s", "m ", "h ", "s", "m"};
    size_t digits = isdigit((unsigned char)text[0]) ? strspn(text, "0123456789.") : 0;

    for (size_t i = 0; digits > 0 && i < COUNT_OF(units); i++) {
        size_t size = digits + strlen(units[i]);

        if (strncmp(text + digits, units[i], strlen(units[i])) == 0 &&
                !isalpha((unsigned char)text[size])) {
            return size + golden_duration_size(text + size);
        }
    }
    return 0;
}

static inline void golden_put_text(FILE *out, const char *text)
{
    for (size_t i = 0; text[i] != '\0' && i < GOLDEN_TEXT_BYTES;) {
        size_t duration = golden_duration_size(text + i);

        (void)fputc(duration > 0 ? '#' : text[i], out);
        i += MAX(duration, 1);
    }
}

static inline bool golden_has_rows(struct json_object *value)
{
    return json_object_is_type(json_item(value, 0), json_type_object);
}

static inline void golden_put_fields(FILE *out, struct json_object *row)
{
    static const char *const empty[] = {"null", "false", "0", "[]"};

    json_object_object_foreach(row, name, value)
    {
        const char *text = json_object_to_json_string_ext(value, JSON_C_TO_STRING_NOSLASHESCAPE);
        bool is_shown = !golden_has_rows(value) && !golden_depends_on_timing(name);

        for (size_t i = 0; i < COUNT_OF(empty); i++) {
            is_shown &= strcmp(text, empty[i]) != 0;
        }
        if (json_object_is_type(value, json_type_object)) {
            (void)fprintf(out, " %s={", name);
            golden_put_fields(out, value);
            (void)fputs(" }", out);
        } else if (is_shown) {
            (void)fprintf(out, " %s=", name);
            golden_put_text(out, text);
        }
    }
}

static inline void golden_put_row(FILE *out, const char *title, struct json_object *row, int indent)
{
    (void)fprintf(out, "%*s%s", indent, "", title);
    golden_put_fields(out, row);
    (void)fputc('\n', out);
    json_object_object_foreach(row, name, rows)
    {
        size_t count = golden_has_rows(rows) ? json_count(rows) : 0;

        for (size_t i = 0; i < MIN(count, GOLDEN_ROWS_MAX); i++) {
            golden_put_row(out, name, json_item(rows, i), indent + 2);
        }
        if (count > GOLDEN_ROWS_MAX) {
            (void)fprintf(out, "%*s%s: %zu in all\n", indent + 2, "", name, count);
        }
    }
}

/* A paused node does not answer, so the next one is asked. */
static inline void golden_put_answer(FILE *out, struct world *w, size_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        struct shuffle_wire_result result;
        struct json_object *answer;
        struct frame frame;
        size_t program;
        size_t size;

        if (world_node(w, node) == NULL) {
            continue;
        }
        program = call(w, node, "{\"cmd\":\"pipeline\"}");
        world_run(w, NODE_GATHER_MS + 10);
        if (frame_peek(byte_queue_peek(&world_program(w, program)->from_node), &frame, &size) !=
                FRAME_WHOLE) {
            continue;
        }
        assert_true(shuffle_wire_decode(frame.tag, frame.payload, &result));
        answer = json_parse(result.json);
        assert_non_null(answer);
        golden_put_row(out, "answer", answer, 0);
        json_close(answer);
        return;
    }
}

static inline void golden_put_metrics(FILE *out, const struct node *n)
{
    static const char *const subjects[] = {
            "weft_stage_", "weft_crash_", "weft_database_", "weft_worker_", "weft_group"};
    char *metrics = node_metrics(n);
    size_t count = 0;

    for (char *line = strtok(metrics, "\n"); line != NULL; line = strtok(NULL, "\n")) {
        if (line[0] != '#' && golden_contains_any(line, subjects, COUNT_OF(subjects)) &&
                !golden_depends_on_timing(line) && strcmp(strrchr(line, ' '), " 0") != 0 &&
                count++ < GOLDEN_SERIES_MAX) {
            (void)fprintf(out, "node %" PRIu64 " %s\n", n->options.id, line);
        }
    }
    free(metrics);
}

/* The first story of a run replaces the file. */
static inline void golden_write(const char *path, const char *paragraph)
{
    static bool has_begun;
    FILE *file = fopen(path, has_begun ? "a" : "w");

    assert_non_null(file);
    has_begun = true;
    (void)fputs(paragraph, file);
    assert_int_equal(fclose(file), 0);
}

static inline bool golden_has(const char *path, const char *paragraph)
{
    FILE *file = fopen(path, "r");
    char *text = NULL;
    size_t capacity = 0;
    bool is_found;

    assert_non_null(file);
    is_found = getdelim(&text, &capacity, '\0', file) > 0 && strstr(text, paragraph) != NULL;
    free(text);
    (void)fclose(file);
    return is_found;
}

static inline void golden_end_story(struct world *w, const char *path, const char *name)
{
    const char *mode = getenv("WEFT_GOLDEN");
    size_t nodes = MIN(w->options.nodes, GOLDEN_NODES_MAX);
    char *paragraph = NULL;
    size_t size = 0;
    FILE *out = open_memstream(&paragraph, &size);

    assert_non_null(out);
    (void)fprintf(out, "== %s\n", name);
    golden_put_answer(out, w, nodes);
    for (uint64_t node = 1; node <= nodes; node++) {
        if (world_node(w, node) != NULL) {
            golden_put_metrics(out, world_node(w, node));
        }
    }
    (void)fputc('\n', out);
    (void)fclose(out);
    story_end(w);
    if (mode != NULL && strcmp(mode, "write") == 0) {
        golden_write(path, paragraph);
    } else if (!golden_has(path, paragraph)) {
        (void)fputs(paragraph, stderr);
        fail_msg("%s lacks the paragraph above; WEFT_GOLDEN=write would record it", path);
    }
    free(paragraph);
}
