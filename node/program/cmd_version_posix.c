#include "node/program/program.h"

#include <string.h>

#include "node/core/version.h"
#include "node/program/build.h"

/* The lines "name version" as the members of an object. */
static void print_libraries_json(const char *lines)
{
    const char *comma = "";

    while (*lines != '\0') {
        size_t name = strcspn(lines, " ");
        size_t size = strcspn(lines, "\n");

        (void)printf("%s\"%.*s\":\"%.*s\"", comma, (int)name, lines,
                (int)(size - name - 1), lines + name + 1);
        comma = ",";
        lines += size + 1;
    }
}

static void print_json(bool is_verbose)
{
    char libraries[BUILD_LIBRARIES_BYTES];

    (void)printf("{\"version\":\"%s\"", version_text());
    if (is_verbose) {
        (void)printf(",\"commit\":\"%s\",\"libraries\":{", build_commit());
        print_libraries_json(build_libraries(libraries));
        (void)putchar('}');
    }
    (void)puts("}");
}

int cmd_version(const struct cli *cli)
{
    bool is_verbose = cli->flag[CLI_VERBOSE].given;
    char libraries[BUILD_LIBRARIES_BYTES];

    if (cli_is_json(cli)) {
        print_json(is_verbose);
    } else {
        (void)printf("weft %s\n", version_text());
        if (is_verbose) {
            (void)printf("commit %s\n%s", build_commit(),
                    build_libraries(libraries));
        }
    }
    return cmd_finish(CLI_EXIT_DONE);
}
