#include "base/xmalloc.h"

#include <stdio.h>
#include <stdlib.h>

static void *check(void *memory)
{
    if (memory == NULL) {
        (void)fputs("weft: out of memory\n", stderr);
        exit(EXIT_FAILURE);
    }
    return memory;
}

void *xmalloc(size_t size)
{
    return check(malloc(size));
}

void *xcalloc(size_t count, size_t size)
{
    return check(calloc(count, size));
}

void *xrealloc(void *memory, size_t size)
{
    return check(realloc(memory, size));
}
