/* Memory allocation that never returns NULL.
 *
 * These functions are for callers that cannot recover from a failed allocation. When memory runs
 * out, they print "weft: out of memory" and exit with status 1. The client library must not end
 * its host program, so it calls malloc and reports the failure instead.
 *
 * A size of zero is allowed. Release the memory with free(). */
#pragma once

#include <stddef.h>

void *xmalloc(size_t size);
void *xcalloc(size_t count, size_t size);
void *xrealloc(void *memory, size_t size);

/* Returns a copy of `size` bytes. `data` must not be NULL. */
void *xmemdup(const void *data, size_t size);

/* Like xrealloc for `count` items. A total size that overflows is treated as lack of memory. */
void *xreallocarray(void *memory, size_t count, size_t size);

/* Returns `memory`, the result of another allocator. If it is NULL, exits like xmalloc. */
void *xmalloc_check(void *memory);
