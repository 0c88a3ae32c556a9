/* `weft version`: the release, the commit, the libraries and the licenses.
 *
 * WEFT_COMMIT comes from a header that cli/run/version.cmake writes. It is the Git commit that was
 * built, such as "1a2b3c4d5e6f", or "unknown". The suffix "-dirty" means that the sources had
 * uncommitted changes. Only the program contains it, so that a new commit relinks no test. */
#include "cli/run/run.h"

#include <stdio.h>
#include <stdlib.h>

#include <json-c/json.h>
#include <sodium.h>
#include <uv.h>
#include <xxhash.h>
#include <zlib.h>
#include <zstd.h>

#include "base/text/build_json.h"
#include "base/http/microhttpd_posix.h"

/* The license notices, which packaging/notices.cmake collects. */
static const unsigned char notices[] = {
#ifdef WEFT_BUNDLED_SODIUM
#include "bundled/NOTICES.txt.inc"
#else
#include "NOTICES.txt.inc"
#endif
};

enum {
    LIBRARIES_BYTES = 512,
};

/* Lists the loaded libraries, one per line, as in "libuv 1.44.2\n…". inih cannot report its
 * version, so the version that Weft was built with is listed. A static executable reports the
 * versions of the Debian packages that it was built from, which show whether it includes a security
 * update. */
#ifdef WEFT_STATIC

static const char *list_libraries(char text[static LIBRARIES_BYTES])
{
    (void)text;
    return WEFT_LIBRARIES;
}

#else

/* A libsodium that is linked into the program also reports the version of its Debian package. */
static const char *libsodium_version(void)
{
#ifdef WEFT_BUNDLED_SODIUM
    return WEFT_BUNDLED_SODIUM;
#else
    return sodium_version_string();
#endif
}

static const char *list_libraries(char text[static LIBRARIES_BYTES])
{
    unsigned xxhash = XXH_versionNumber(); /* For example, 801 means 0.8.1. */
    struct microhttpd mhd;
    bool has_mhd = microhttpd_load(&mhd, NULL) == 0;

    (void)snprintf(text, LIBRARIES_BYTES,
            "libuv %s\n"
            "inih %s\n"
            "libzstd %s\n"
            "zlib %s\n"
            "libxxhash %u.%u.%u\n"
            "json-c %s\n"
            "libsodium %s\n"
            "libmicrohttpd %s\n",
            uv_version_string(), WEFT_INIH_VERSION, ZSTD_versionString(), zlibVersion(),
            xxhash / 10000, xxhash / 100 % 100, xxhash % 100, json_c_version(), libsodium_version(),
            has_mhd ? mhd.get_version() : "missing");
    return text;
}

#endif

/* Adds lines of the form "name version" as the members of a JSON object. */
static void add_libraries(struct json_object *libraries, struct bytes lines)
{
    while (lines.size > 0) {
        struct bytes name = bytes_cut(&lines, ' ');
        char field[LIBRARIES_BYTES];

        (void)snprintf(field, sizeof(field), "%.*s", (int)name.size, (const char *)name.data);
        json_add_bytes(libraries, field, bytes_cut(&lines, '\n'));
    }
}

static void print_json(bool is_verbose, bool with_licenses)
{
    struct json_object *json = json_object_new_object();
    char libraries[LIBRARIES_BYTES];
    char *text;

    json_add_text(json, "version", WEFT_VERSION);
    if (is_verbose) {
        json_add_text(json, "commit", WEFT_COMMIT);
        add_libraries(json_add_object(json, "libraries"), bytes_text(list_libraries(libraries)));
    }
    if (with_licenses) {
        json_add_bytes(json, "licenses", bytes_of(notices, sizeof(notices)));
    }
    text = json_finish(json);
    (void)puts(text);
    free(text);
}

int cmd_version(const struct cli *cli)
{
    bool is_verbose = cli->flag[CLI_VERBOSE].given;
    bool with_licenses = cli->flag[CLI_LICENSES].given;
    char libraries[LIBRARIES_BYTES];

    if (cli_is_json(cli)) {
        print_json(is_verbose, with_licenses);
    } else {
        (void)printf("weft %s\n", WEFT_VERSION);
        if (is_verbose) {
            (void)printf("commit %s\n%s", WEFT_COMMIT, list_libraries(libraries));
        }
        if (with_licenses) {
            (void)putchar('\n');
            (void)fwrite(notices, 1, sizeof(notices), stdout);
        }
    }
    return cmd_finish(CMD_EXIT_DONE);
}
