#define _GNU_SOURCE /* dl_iterate_phdr */

#include "base/users_posix.h"

#include <grp.h>
#include <link.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

enum {
    USER_BYTES = 4096, /* Room for the texts of one user. */
    GROUP_BYTES = 1 << 20, /* Room for the texts of one group, which include its members. */
    GROUPS_MAX = 1024, /* A user with more groups is taken for a member of none. */
};

/* --- the files --- */

/* musl loads no modules, and lacks the functions that read the files. */
#ifdef __GLIBC__
/* The first object is the program itself, and a result other than 0 ends the iteration. */
static int inspect_program(struct dl_phdr_info *program, size_t size, void *has_interpreter)
{
    (void)size;
    for (size_t i = 0; i < program->dlpi_phnum; i++) {
        *(bool *)has_interpreter |= program->dlpi_phdr[i].p_type == PT_INTERP;
    }
    return 1;
}

static bool is_static(void)
{
    bool has_interpreter = false;

    (void)dl_iterate_phdr(inspect_program, &has_interpreter);
    return !has_interpreter;
}
#else
#define is_static() false
#define fgetpwent_r(file, entry, text, size, found) (-1)
#define fgetgrent_r(file, entry, text, size, found) (-1)
#endif

static bool read_user(uid_t user, struct passwd *entry, char text[static USER_BYTES])
{
    FILE *file = fopen("/etc/passwd", "re");
    struct passwd *found = NULL;
    bool is_found = false;

    if (file == NULL) {
        return false;
    }
    while (!is_found && fgetpwent_r(file, entry, text, USER_BYTES, &found) == 0) {
        is_found = found->pw_uid == user;
    }
    (void)fclose(file);
    return is_found;
}

static bool read_group(const char *name, gid_t number, struct group *entry, char *text)
{
    FILE *file = fopen("/etc/group", "re");
    struct group *found = NULL;
    bool is_found = false;

    if (file == NULL) {
        return false;
    }
    while (!is_found && fgetgrent_r(file, entry, text, GROUP_BYTES, &found) == 0) {
        is_found = name != NULL ? strcmp(found->gr_name, name) == 0 : found->gr_gid == number;
    }
    (void)fclose(file);
    return is_found;
}

/* --- lookups --- */

static bool find_user(uid_t user, struct passwd *entry, char text[static USER_BYTES])
{
    struct passwd *found = NULL;

    if (is_static()) {
        return read_user(user, entry, text);
    }
    return getpwuid_r(user, entry, text, USER_BYTES, &found) == 0 && found != NULL;
}

/* Finds a group by its name, or by its number if the name is NULL. `text` has GROUP_BYTES. */
static bool find_group(const char *name, gid_t number, struct group *entry, char *text)
{
    struct group *found = NULL;

    if (is_static()) {
        return read_group(name, number, entry, text);
    }
    if (name != NULL) {
        return getgrnam_r(name, entry, text, GROUP_BYTES, &found) == 0 && found != NULL;
    }
    return getgrgid_r(number, entry, text, GROUP_BYTES, &found) == 0 && found != NULL;
}

bool users_find_group(const char *name, gid_t *group)
{
    char *text = xmalloc(GROUP_BYTES);
    struct group entry;
    bool is_found = find_group(name, 0, &entry, text);

    if (is_found) {
        *group = entry.gr_gid;
    }
    free(text);
    return is_found;
}

static bool is_listed_in_file(const struct passwd *user, gid_t group)
{
    char *text = xmalloc(GROUP_BYTES);
    struct group entry;
    bool is_listed = false;

    if (read_group(NULL, group, &entry, text)) {
        for (size_t i = 0; entry.gr_mem[i] != NULL; i++) {
            is_listed |= strcmp(entry.gr_mem[i], user->pw_name) == 0;
        }
    }
    free(text);
    return is_listed;
}

/* A directory service may know a user's groups without listing the members of any group. */
static bool is_among_groups(const struct passwd *user, gid_t group)
{
    gid_t groups[GROUPS_MAX];
    int count = GROUPS_MAX;

    if (getgrouplist(user->pw_name, user->pw_gid, groups, &count) < 0) {
        return false;
    }
    for (int i = 0; i < count; i++) {
        if (groups[i] == group) {
            return true;
        }
    }
    return false;
}

bool users_is_in_group(uid_t user, gid_t group)
{
    char text[USER_BYTES];
    struct passwd entry;

    if (!find_user(user, &entry, text)) {
        return false;
    }
    if (is_static()) {
        return entry.pw_gid == group || is_listed_in_file(&entry, group);
    }
    return is_among_groups(&entry, group);
}

const char *users_user_name(uid_t user, char text[static USERS_NAME_BYTES])
{
    char texts[USER_BYTES];
    struct passwd entry;

    if (find_user(user, &entry, texts)) {
        (void)snprintf(text, USERS_NAME_BYTES, "%s", entry.pw_name);
    } else {
        (void)snprintf(text, USERS_NAME_BYTES, "%lu", (unsigned long)user);
    }
    return text;
}

const char *users_group_name(gid_t group, char text[static USERS_NAME_BYTES])
{
    char *texts = xmalloc(GROUP_BYTES);
    struct group entry;

    if (find_group(NULL, group, &entry, texts)) {
        (void)snprintf(text, USERS_NAME_BYTES, "%s", entry.gr_name);
    } else {
        (void)snprintf(text, USERS_NAME_BYTES, "%lu", (unsigned long)group);
    }
    free(texts);
    return text;
}
