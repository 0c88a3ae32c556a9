#include "base/xmalloc.h"

#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void *xmalloc_check(void *memory)
{
    if (memory == NULL) {
        (void)fputs("weft: out of memory\n", stderr);
        /* A program's exit handlers might call an embedded node whose lock this thread holds. */
        _Exit(EXIT_FAILURE);
    }
    return memory;
}

/* The C library may return NULL for a size of zero, which would look like a failure. */
static size_t at_least_one(size_t size)
{
    return size > 0 ? size : 1;
}

void *xmalloc(size_t size)
{
    return xmalloc_check(malloc(at_least_one(size)));
}

void *xcalloc(size_t count, size_t size)
{
    return xmalloc_check(calloc(at_least_one(count), at_least_one(size)));
}

void *xrealloc(void *memory, size_t size)
{
    return xmalloc_check(realloc(memory, at_least_one(size)));
}

void *xmemdup(const void *data, size_t size)
{
    return memcpy(xmalloc(size), data, size);
}

void *xreallocarray(void *memory, size_t count, size_t size)
{
    if (size > 0 && count > SIZE_MAX / size) {
        return xmalloc_check(NULL);
    }
    return xrealloc(memory, count * size);
}
