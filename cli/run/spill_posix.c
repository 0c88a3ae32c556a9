#include "cli/run/spill_posix.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/xmalloc.h"

/* tmpfile() would ignore TMPDIR. */
static FILE *open_temporary(void)
{
    const char *directory = getenv("TMPDIR");
    char path[PATH_MAX];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/weft-XXXXXX",
            directory != NULL && *directory != '\0' ? directory : "/tmp");
    fd = mkstemp(path);
    if (fd < 0) {
        return NULL;
    }
    (void)unlink(path);
    return fdopen(fd, "w+");
}

bool spill_add(struct spill *s, struct bytes data)
{
    size_t used = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);
    size_t fitting = MIN(data.size, SPILL_MEMORY_BYTES - used);

    if (s->memory == NULL) {
        s->memory = xmalloc(SPILL_MEMORY_BYTES);
    }
    memcpy(s->memory + used, data.data, fitting);
    s->size += data.size;
    if (fitting == data.size) {
        return true;
    }
    if (s->file == NULL) {
        s->file = open_temporary();
    }
    return s->file != NULL && fwrite(data.data + fitting, data.size - fitting, 1, s->file) == 1;
}

bool spill_drain(struct spill *s, void (*take)(void *context, struct bytes piece), void *context)
{
    size_t size = (size_t)MIN(s->size, SPILL_MEMORY_BYTES);

    if (s->file != NULL && fseek(s->file, 0, SEEK_SET) != 0) {
        return false;
    }
    while (size > 0) {
        take(context, bytes_of(s->memory, size));
        s->size -= size;
        size = s->file != NULL ? fread(s->memory, 1, SPILL_MEMORY_BYTES, s->file) : 0;
    }
    if (s->file != NULL) {
        (void)fclose(s->file);
        s->file = NULL;
    }
    return s->size == 0;
}
