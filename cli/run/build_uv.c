/* WEFT_COMMIT comes from a header that cli/run/version.cmake writes. A static executable
 * reports the versions of the Debian packages that it was built from, which show whether it
 * includes a security update. */
#include "cli/run/build.h"

#include <json-c/json.h>
#include <sodium.h>
#include <stdbool.h>
#include <stdio.h>
#include <uv.h>
#include <xxhash.h>
#include <zlib.h>
#include <zstd.h>

#include "node/http/microhttpd_posix.h"

const char *build_commit(void)
{
    return WEFT_COMMIT;
}

#ifdef WEFT_STATIC

const char *build_libraries(char text[static BUILD_LIBRARIES_BYTES])
{
    (void)text;
    return WEFT_LIBRARIES;
}

#else

const char *build_libraries(char text[static BUILD_LIBRARIES_BYTES])
{
    unsigned xxhash = XXH_versionNumber(); /* For example, 801 means 0.8.1. */
    struct microhttpd mhd;
    bool has_mhd = microhttpd_load(&mhd, NULL) == 0;

    (void)snprintf(text, BUILD_LIBRARIES_BYTES,
            "libuv %s\n"
            "inih %s\n"
            "libzstd %s\n"
            "zlib %s\n"
            "libxxhash %u.%u.%u\n"
            "json-c %s\n"
            "libsodium %s\n"
            "libmicrohttpd %s\n",
            uv_version_string(), WEFT_INIH_VERSION, ZSTD_versionString(), zlibVersion(),
            xxhash / 10000, xxhash / 100 % 100, xxhash % 100, json_c_version(),
            sodium_version_string(), has_mhd ? mhd.get_version() : "missing");
    return text;
}

#endif
