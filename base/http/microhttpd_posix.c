#include "base/http/microhttpd_posix.h"

#include "base/macros.h"

#ifdef WEFT_STATIC

int microhttpd_load(struct microhttpd *mhd, struct error *err)
{
    (void)err;
#define SET(name) mhd->name = MHD_##name;
    MICROHTTPD_FUNCTIONS(SET)
    return 0;
}

#else

#include <dlfcn.h>
#include <stddef.h>
#include <string.h>

#define LIBRARY "libmicrohttpd.so.12"

static const struct {
    const char *name;
    size_t offset;
} functions[] = {
#define ROW(name) {"MHD_" #name, offsetof(struct microhttpd, name)},
        MICROHTTPD_FUNCTIONS(ROW)};

int microhttpd_load(struct microhttpd *mhd, struct error *err)
{
    void *library = dlopen(LIBRARY, RTLD_NOW | RTLD_LOCAL);

    for (size_t i = 0; i < COUNT_OF(functions); i++) {
        void *found = library == NULL ? NULL : dlsym(library, functions[i].name);

        if (found == NULL) {
            return error_set(err, ERR_IO, "%s", dlerror());
        }
        memcpy((char *)mhd + functions[i].offset, &found, sizeof(found));
    }
    return 0;
}

#endif
