#include "base/files/directory.h"

#include <string.h>

int directory_fail(
        const struct directory *d, const char *action, const char *name, struct error *err)
{
    bool is_itself = strcmp(name, ".") == 0;

    return error_set(err, ERR_IO, "cannot %s %.300s%s%s: %s", action, d->path, is_itself ? "" : "/",
            is_itself ? "" : name, strerror(d->error));
}
