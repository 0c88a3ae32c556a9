#include "clients/c/find_socket_posix.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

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

static bool is_same_file(const char *a, const char *b)
{
    struct stat first;
    struct stat second;

    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

/* Writes the directory of a path, and returns its last component. */
static const char *split_path(const char *path, char directory[static PATH_MAX])
{
    const char *slash = strrchr(path, '/');
    const char *name = slash == NULL ? path : slash + 1;

    (void)snprintf(directory, PATH_MAX, "%.*s.", (int)(name - path), path);
    return name;
}

/* A program may start before its node, so the socket need not exist yet. */
static bool is_same_socket(const char *a, const char *b)
{
    char first[PATH_MAX];
    char second[PATH_MAX];

    if (strcmp(a, b) == 0 || is_same_file(a, b)) {
        return true;
    }
    return strcmp(split_path(a, first), split_path(b, second)) == 0 && is_same_file(first, second);
}

int find_socket_check_conflict(
        const char *file, const char *in_file, const char *in_variable, struct error *err)
{
    if (in_file[0] != '\0' && !is_same_socket(in_file, in_variable)) {
        return error_set(err, ERR_INVALID,
                "%s names the socket %s, but WEFT_NODE_SOCKET names %s; unset that variable to use "
                "the file's node",
                file, in_file, in_variable);
    }
    if (access(file, F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR)) {
        return error_set(err, ERR_INVALID,
                "WEFT_CONFIG names %s, which does not exist; correct it, or unset it to use the "
                "socket %s that WEFT_NODE_SOCKET names",
                file, in_variable);
    }
    return 0;
}

int find_socket(char path[static SOCKET_PATH_BYTES], struct error *err)
{
    const char *variable = getenv("WEFT_NODE_SOCKET");
    const char *config = getenv("WEFT_CONFIG");
    char file[PATH_MAX];
    char in_variable[PATH_MAX];
    char in_file[PATH_MAX] = "";

    copy_value(in_variable, sizeof(in_variable), bytes_text(variable == NULL ? "" : variable));
    copy_value(file, sizeof(file), bytes_text(config == NULL ? "" : config));
    if (in_variable[0] != '\0') {
        if (file[0] != '\0') {
            (void)read_file(file, in_file);
            if (find_socket_check_conflict(file, in_file, in_variable, err) != 0) {
                return ERR_INVALID;
            }
        }
        return socket_path_find(in_variable, path, err);
    }
    if (file[0] == '\0') {
        (void)read_file(system_file, in_file);
    } else if (!read_file(file, in_file)) {
        return error_set(err, ERR_IO,
                "cannot read $WEFT_CONFIG, %s: %s; or unset it, and set WEFT_NODE_SOCKET to the "
                "path of the node's socket",
                file, strerror(errno));
    }
    return socket_path_find(in_file, path, err);
}
