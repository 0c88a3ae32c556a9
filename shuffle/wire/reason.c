#include "shuffle/wire/reason.h"

#include <stdarg.h>
#include <stdio.h>

bool shuffle_reason_set(struct shuffle_reason *reason, enum shuffle_reason_code code, uint64_t node,
        const char *format, ...)
{
    va_list args;

    reason->code = (uint8_t)code;
    reason->node = node;
    va_start(args, format);
    (void)vsnprintf(reason->text, sizeof(reason->text), format, args);
    va_end(args);
    return true;
}
