/* malloc, calloc and realloc for short-lived commands and the simulator. If there is no
 * memory, they print a message and exit. The node itself never calls them. */
#pragma once

#include <stddef.h>

void *xmalloc(size_t size);
void *xcalloc(size_t count, size_t size);
void *xrealloc(void *memory, size_t size);
