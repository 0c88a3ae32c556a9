#include "cli/run/run.h"

#include <string.h>

#include "base/text/write_json.h"
#include "cli/run/build.h"
#include "node/core/version.h"

/* The license notices, which packaging/notices.cmake collects. */
static const unsigned char notices[] = {
#include "NOTICES.txt.inc"
};

/* Prints lines of the form "name version" as the members of a JSON object. */
static void print_libraries_json(const char *lines)
{
    const char *comma = "";

    while (*lines != '\0') {
        size_t name = strcspn(lines, " ");
        size_t size = strcspn(lines, "\n");

        (void)printf("%s\"%.*s\":\"%.*s\"", comma, (int)name, lines, (int)(size - name - 1),
                lines + name + 1);
        comma = ",";
        lines += size + 1;
    }
}

static void print_notices_json(void)
{
    /* JSON needs at most six bytes for each byte of text. */
    char quoted[6 * sizeof(notices) + 3];

    (void)printf(",\"licenses\":%s",
            json_quote(bytes_of(notices, sizeof(notices)), quoted, sizeof(quoted)));
}

static void print_json(bool is_verbose, bool with_licenses)
{
    char libraries[BUILD_LIBRARIES_BYTES];

    (void)printf("{\"version\":\"%s\"", version_text());
    if (is_verbose) {
        (void)printf(",\"commit\":\"%s\",\"libraries\":{", build_commit());
        print_libraries_json(build_libraries(libraries));
        (void)putchar('}');
    }
    if (with_licenses) {
        print_notices_json();
    }
    (void)puts("}");
}

int cmd_version(const struct cli *cli)
{
    bool is_verbose = cli->flag[CLI_VERBOSE].given;
    bool with_licenses = cli->flag[CLI_LICENSES].given;
    char libraries[BUILD_LIBRARIES_BYTES];

    if (cli_is_json(cli)) {
        print_json(is_verbose, with_licenses);
    } else {
        (void)printf("weft %s\n", version_text());
        if (is_verbose) {
            (void)printf("commit %s\n%s", build_commit(), build_libraries(libraries));
        }
        if (with_licenses) {
            (void)putchar('\n');
            (void)fwrite(notices, 1, sizeof(notices), stdout);
        }
    }
    return cmd_finish(CLI_EXIT_DONE);
}
