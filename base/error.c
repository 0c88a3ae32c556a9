#include "base/error.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

int error_set(struct error *err, int code, const char *format, ...)
{
    va_list args;

    if (err == NULL) {
        return code;
    }
    va_start(args, format);
    (void)vsnprintf(err->text, sizeof(err->text), format, args);
    va_end(args);
    err->system_error = 0;
    return code;
}

int error_set_text(struct error *err, int code, const char *text)
{
    size_t size = strlen(text) + 1;

    assert(size <= sizeof(err->text));
    if (err != NULL) {
        memcpy(err->text, text, size);
        err->system_error = 0;
    }
    return code;
}

void error_append(struct error *err, const char *format, ...)
{
    va_list args;
    size_t used;

    if (err == NULL) {
        return;
    }
    used = strlen(err->text);
    va_start(args, format);
    (void)vsnprintf(err->text + used, sizeof(err->text) - used, format, args);
    va_end(args);
}

int error_set_system(struct error *err, int code, int system_error, const char *format, ...)
{
    va_list args;

    if (err == NULL) {
        return code;
    }
    va_start(args, format);
    (void)vsnprintf(err->text, sizeof(err->text), format, args);
    va_end(args);
    error_append(err, ": %s", strerror(system_error));
    err->system_error = system_error;
    return code;
}

int error_prefix(struct error *err, int code, const char *format, ...)
{
    struct error joined;
    va_list args;

    if (err == NULL) {
        return code;
    }
    va_start(args, format);
    (void)vsnprintf(joined.text, sizeof(joined.text), format, args);
    va_end(args);
    error_append(&joined, "%s", err->text);
    memcpy(err->text, joined.text, sizeof(err->text));
    return code;
}
