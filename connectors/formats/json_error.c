#include "connectors/formats/json_error.h"

#include "base/macros.h"
#include "base/text/json_walk.h"

#define NOT_FINITE "JSON does not allow NaN or Infinity; write null or a string"
#define PYTHON "True, False and None are written true, false and null in JSON"

/* Mistakes that are recognized by the text at the position of the error. */
static const struct {
    const char *text;
    const char *cause;
} mistakes[] = {
        {"NaN", NOT_FINITE},
        {"-NaN", NOT_FINITE},
        {"nan", NOT_FINITE},
        {"-nan", NOT_FINITE},
        {"Inf", NOT_FINITE},
        {"-Inf", NOT_FINITE},
        {"+Inf", NOT_FINITE},
        {"inf", NOT_FINITE},
        {"-inf", NOT_FINITE},
        {"True", PYTHON},
        {"False", PYTHON},
        {"None", PYTHON},
};

static bool is_space(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r' || c == '\n';
}

/* Returns the last byte before `offset` that is not a space, or 0 if there is none. */
static uint8_t last_before(struct bytes line, size_t offset)
{
    while (offset > 0 && is_space(line.data[offset - 1])) {
        offset--;
    }
    return offset == 0 ? 0 : line.data[offset - 1];
}

/* Returns a specific cause for an error between tokens, or `otherwise` if none is recognized. */
static const char *token_cause(
        struct bytes line, struct json_walk_error error, const char *otherwise)
{
    struct bytes rest = bytes_skip(line, error.offset);

    if (rest.data[0] == '\'') {
        return "JSON strings need double quotes, not single quotes";
    }
    if ((rest.data[0] == '}' || rest.data[0] == ']') && last_before(line, error.offset) == ',') {
        return "JSON does not allow a trailing comma before a closing bracket";
    }
    if (bytes_starts_with(rest, bytes_text("//")) || bytes_starts_with(rest, bytes_text("/*"))) {
        return "JSON does not allow comments";
    }
    for (size_t i = 0; error.fault == JSON_WALK_BAD_VALUE && i < COUNT_OF(mistakes); i++) {
        if (bytes_starts_with(rest, bytes_text(mistakes[i].text))) {
            return mistakes[i].cause;
        }
    }
    return otherwise;
}

static const char *truncation_cause(struct bytes line)
{
    uint8_t last = last_before(line, line.size);

    return last == '{' || last == '[' || last == ','
                   ? "the line ends inside the object, which is pretty-printed or truncated; "
                     "--json needs one object per line, as jq -c writes them"
                   : "the line ends inside the object; it is truncated, or the object contains a "
                     "line break";
}

static const char *cause_of(struct bytes line, struct json_walk_error error)
{
    switch (error.fault) {
    case JSON_WALK_TRUNCATED:
        return truncation_cause(line);
    case JSON_WALK_BAD_VALUE:
        return token_cause(line, error,
                "expected a string, a number, an object, an array, true, false or null");
    case JSON_WALK_BAD_NAME:
        return token_cause(line, error, "expected a field name in double quotes");
    case JSON_WALK_NO_COLON:
        return token_cause(line, error, "expected a colon after the field name");
    case JSON_WALK_NO_COMMA:
        return token_cause(line, error,
                "expected a comma or the matching closing bracket; a quote inside a string must be "
                "written \\\"");
    case JSON_WALK_LEADING_ZERO:
        return "a number has a leading zero; remove it, or write a string";
    case JSON_WALK_CONTROL:
        return "a string contains a control character, which must be escaped, such as \\t for a "
               "tab";
    case JSON_WALK_BAD_ESCAPE:
        return "a string contains an invalid escape; a backslash is written \\\\, and \\u needs "
               "four hexadecimal digits";
    case JSON_WALK_TRAILING:
        return "there is text after the object; --json needs one object per line and nothing else";
    case JSON_WALK_VALID:
    case JSON_WALK_NOT_OBJECT:
    case JSON_WALK_TOO_DEEP:
        break;
    }
    return "expected {, because --json needs one object per line, as jq -c writes them";
}

int json_error_explain(struct bytes line, struct error *err)
{
    struct json_walk_error error = json_walk_check_object(line);
    size_t column = 1;

    for (size_t i = 0; i < error.offset; i++) {
        column += (line.data[i] & 0xC0) != 0x80;
    }
    if (error.fault == JSON_WALK_TOO_DEEP) {
        return error_set(err, ERR_INVALID,
                "is nested too deeply at column %zu: the value of a field may have at most %d "
                "levels of arrays and objects",
                column, JSON_WALK_DEPTH_MAX);
    }
    return error_set(err, ERR_INVALID, "%s at column %zu: %s",
            error.fault == JSON_WALK_NOT_OBJECT ? "has no JSON object" : "has invalid JSON", column,
            cause_of(line, error));
}
