#include "clients/c/find_socket_posix.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/edit_distance.h"
#include "conf/text.h"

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

static bool is_named(struct bytes text, const char *name)
{
    return edit_is_same(conf_text_trim(text), bytes_text(name));
}

static void find_setting(struct bytes text, char path[PATH_MAX])
{
    struct conf_lines lines = {.rest = text};
    bool is_node = false;

    while (conf_text_next_line(&lines)) {
        struct bytes rest = lines.line;

        if (rest.data[0] == '[') {
            rest = bytes_skip(rest, 1);
            is_node = is_named(bytes_cut(&rest, ']'), "node");
        } else if (is_node && is_named(bytes_cut(&rest, '='), "socket")) {
            copy_value(path, PATH_MAX, rest);
        }
    }
}

static bool read_file(const char *name, char path[PATH_MAX])
{
    FILE *file = fopen(name, "re");
    char *text = NULL;
    size_t capacity = 0;
    bool is_read;

    if (file == NULL) {
        return false;
    }
    /* A valid file contains no NUL, so this reads all of it. */
    if (getdelim(&text, &capacity, '\0', file) > 0) {
        find_setting(bytes_text(text), path);
    }
    is_read = !ferror(file);
    free(text);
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
