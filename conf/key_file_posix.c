#include "conf/key_file_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/users_posix.h"
#include "conf/ini.h"
#include "conf/table.h"
#include "conf/text.h"

enum {
    DYNAMIC_UID_MIN = 61184, /* The start of the uid range of systemd's DynamicUser. */
    DYNAMIC_UID_MAX = 65519,
};

static int check_mode(int fd, struct error *err)
{
    struct stat file;
    struct statvfs mount;

    if (fstat(fd, &file) != 0 || fstatvfs(fd, &mount) != 0) {
        return error_set(err, ERR_IO, "cannot be read: %s", strerror(errno));
    }
    if (!S_ISREG(file.st_mode)) {
        return error_set(err, ERR_INVALID, "is not a file");
    }
    if ((mount.f_flag & ST_RDONLY) != 0) {
        return 0;
    }
    if ((file.st_mode & S_IWOTH) != 0) {
        return error_set(err, ERR_DENIED, "can be changed by every user; run chmod o-rw on it");
    }
    if ((file.st_mode & S_IROTH) != 0) {
        return error_set(err, ERR_DENIED, "can be read by every user; run chmod o-r on it");
    }
    return 0;
}

/* Reads a whole file, which must be smaller than `data`, and sets `*text` to its content without a
 * byte-order mark. The caller must wipe `data` afterwards. */
static int read_text(
        int fd, uint8_t data[static KEYRING_FILE_MAX_BYTES], struct bytes *text, struct error *err)
{
    ssize_t bytes;

    *text = bytes_of(data, 0);
    do {
        bytes = read(fd, data + text->size, KEYRING_FILE_MAX_BYTES - text->size);
        text->size += bytes > 0 ? (size_t)bytes : 0;
    } while (bytes > 0 || (bytes < 0 && errno == EINTR));
    if (bytes < 0) {
        return error_set(err, ERR_IO, "cannot be read: %s", strerror(errno));
    }
    if (text->size == KEYRING_FILE_MAX_BYTES) {
        return error_set(err, ERR_INVALID, "is too large for a key file");
    }
    return conf_ini_check_encoding(text, err);
}

/* Explains why the file cannot be opened. Typically root has created it, and the node runs as
 * another user. */
static int explain_access_error(int dir_fd, const char *name, struct error *err)
{
    char user[USERS_NAME_BYTES];
    char group[USERS_NAME_BYTES];
    struct stat st;

    if (geteuid() >= DYNAMIC_UID_MIN && geteuid() <= DYNAMIC_UID_MAX) {
        return error_set(err, ERR_IO,
                "cannot be read by the service, which runs as a different user each time it "
                "starts; move the file to /etc/credstore/weft.key (for a cluster key) or "
                "/etc/credstore/weft.token (for a token), and remove this setting");
    }
    if (fstatat(dir_fd, name, &st, 0) != 0) {
        return error_set(err, ERR_IO,
                "is in a directory that user %s cannot access; move it to another directory",
                users_user_name(geteuid(), user));
    }
    return error_set(err, ERR_IO,
            "cannot be read by user %s; as root, run chgrp %s and chmod g+r on it",
            users_user_name(geteuid(), user), users_group_name(getegid(), group));
}

/* A key or a generated token is long and has digits. A path usually has a slash or a dot. */
static bool resembles_secret(const char *name)
{
    return strlen(name) >= CONF_TOKEN_MIN && strpbrk(name, "/.") == NULL &&
           strpbrk(name, "0123456789") != NULL;
}

const char *key_file_shown_name(const char *name)
{
    return resembles_secret(name) && access(name, F_OK) != 0 ? "********" : name;
}

/* Opens a file that holds a secret. Returns its descriptor, or an error. */
static int open_secret(int dir_fd, const char *name, struct error *err)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int code;

    if (fd < 0 && errno == ENOENT && resembles_secret(name)) {
        return error_set(err, ERR_NOT_FOUND,
                "is not the name of a file, and looks like the secret itself; save the secret in a "
                "file, and give the path of that file");
    }
    if (fd < 0) {
        return errno == EACCES ? explain_access_error(dir_fd, name, err)
                               : error_set(err, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO,
                                         "cannot be opened: %s", strerror(errno));
    }
    code = check_mode(fd, err);
    if (code != 0) {
        (void)close(fd);
        return code;
    }
    return fd;
}

int key_file_read(int dir_fd, const char *name, struct keyring *ring, struct error *err)
{
    int fd = open_secret(dir_fd, name, err);
    int code;

    if (fd < 0) {
        return fd;
    }
    code = key_file_read_stream(fd, ring, err);
    (void)close(fd);
    return code;
}

static int parse_keys(struct bytes text, struct keyring *ring, struct error *err)
{
    size_t before = ring->count;
    int code = keyring_parse(ring, text, err);

    if (code == 0 && ring->count == before) {
        code = error_set(err, ERR_INVALID,
                "does not contain a cluster key; create one with \"weft keys gen\"");
    }
    return code;
}

int key_file_read_stream(int fd, struct keyring *ring, struct error *err)
{
    uint8_t data[KEYRING_FILE_MAX_BYTES];
    struct bytes text;
    int code = read_text(fd, data, &text, err);

    if (code == 0) {
        code = parse_keys(text, ring, err);
    }
    keyring_wipe(data, sizeof(data));
    return code;
}

int key_file_read_configured(const struct conf *conf, struct keyring *ring, struct error *err)
{
    const char *file = conf->security.key_file;
    int code;

    if (conf->security.key != NULL) {
        code = parse_keys(bytes_text(conf->security.key), ring, err);
        return code == 0 ? 0 : error_prefix(err, code, "the key that the program has passed ");
    }
    code = key_file_read(AT_FDCWD, file, ring, err);
    return code == 0 ? 0 : error_prefix(err, code, "\"%s\" ", key_file_shown_name(file));
}

static bool is_token(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] <= ' ' || text.data[i] > '~') {
            return false;
        }
    }
    return text.size >= CONF_TOKEN_MIN && text.size < CONF_TOKEN_BYTES;
}

int key_file_read_token(const char *name, char token[static CONF_TOKEN_BYTES], struct error *err)
{
    uint8_t data[KEYRING_FILE_MAX_BYTES];
    int fd = open_secret(AT_FDCWD, name, err);
    struct bytes text;
    int code;

    if (fd < 0) {
        return fd;
    }
    code = read_text(fd, data, &text, err);
    (void)close(fd);
    text = conf_text_trim(text);
    if (code == 0 && !is_token(text)) {
        code = error_set(err, ERR_INVALID,
                "does not contain a token of %d to %d letters, digits and punctuation characters; "
                "create one with \"openssl rand -hex 32\"",
                CONF_TOKEN_MIN, CONF_TOKEN_BYTES - 1);
    }
    if (code == 0) {
        memcpy(token, text.data, text.size);
        token[text.size] = '\0';
    }
    keyring_wipe(data, sizeof(data));
    return code;
}

void key_file_check(const struct conf *conf, struct conf_report *report)
{
    struct keyring ring;
    struct error err;

    if (!conf_has_key(conf)) {
        return;
    }
    if (keyring_init(&ring, bytes_text(conf->cluster.name), &err) != 0 ||
            key_file_read_configured(conf, &ring, &err) != 0) {
        conf_report_setting(report, conf, conf_find("security", "key_file"), 0, "%s", err.text);
    }
    keyring_close(&ring);
}
