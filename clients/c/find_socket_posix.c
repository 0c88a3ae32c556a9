#include "clients/c/find_socket_posix.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/edit_distance.h"
#include "conf/text.h"

enum {
    LINE_BYTES = 1024, /* longer than any valid line of a configuration file */
};

static const char system_file[] = "/etc/weft/weft.ini";

/* Copies a value without its quotes or a trailing comment. */
static void copy_value(char *to, size_t capacity, struct bytes value)
{
    const uint8_t *begin = conf_text_trim(value).data;

    if (conf_text_unquote(&value, NULL) != 0 || value.data == begin) {
        value = conf_text_uncomment(value);
    }
    (void)snprintf(to, capacity, "%.*s", (int)value.size, (const char *)value.data);
}

static bool is_named(const char *from, const char *to, const char *name)
{
    return edit_is_same(conf_text_trim(bytes_of(from, (size_t)(to - from))), bytes_text(name));
}

/* `line` has no leading white space. */
static void read_line(const char *line, bool *is_node, char path[PATH_MAX])
{
    const char *end = strchr(line, *line == '[' ? ']' : '=');

    if (end == NULL) {
        return;
    }
    if (*line == '[') {
        *is_node = is_named(line + 1, end, "node");
    } else if (*is_node && is_named(line, end, "socket")) {
        copy_value(path, PATH_MAX, bytes_text(end + 1));
    }
}

static bool read_file(const char *name, char path[PATH_MAX])
{
    FILE *file = fopen(name, "re");
    char line[LINE_BYTES];
    bool is_node = false;
    bool is_read;

    if (file == NULL) {
        return false;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        struct bytes text = conf_text_skip(bytes_text(line));

        read_line((const char *)text.data, &is_node, path);
    }
    is_read = !ferror(file);
    (void)fclose(file);
    return is_read;
}

int find_socket(char path[static SOCKET_PATH_BYTES], struct error *err)
{
    const char *variable = getenv("WEFT_NODE_SOCKET");
    const char *config = getenv("WEFT_CONFIG");
    char file[PATH_MAX];
    char found[PATH_MAX] = "";

    copy_value(found, sizeof(found), bytes_text(variable == NULL ? "" : variable));
    copy_value(file, sizeof(file), bytes_text(config == NULL ? "" : config));
    if (found[0] == '\0' && file[0] == '\0') {
        (void)read_file(system_file, found);
    } else if (found[0] == '\0' && !read_file(file, found)) {
        return error_set(err, ERR_IO,
                "cannot read $WEFT_CONFIG, %s: %s; or set WEFT_NODE_SOCKET to the path of the "
                "node's socket",
                file, strerror(errno));
    }
    return socket_path_find(found, path, err);
}
