/* Lookups of users and groups, which any thread may make.
 *
 * glibc loads the modules of nsswitch.conf for these, and some modules crash a statically linked
 * program. Such a program therefore reads only /etc/passwd and /etc/group. */
#pragma once

#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/types.h>

enum {
    USERS_NAME_BYTES = 64,
    USERS_OVERFLOW = 65534, /* The kernel reports this id for every unmapped user. */
};

/* Returns true if this user namespace maps all users, or `if_unknown` if /proc does not tell. It is
 * inline so that the client library links none of the lookups. */
static inline bool users_are_all_mapped(bool if_unknown)
{
    FILE *map = fopen("/proc/self/uid_map", "re");
    char line[64];
    bool maps_all;

    if (map == NULL) {
        return if_unknown;
    }
    maps_all = fgets(line, sizeof(line), map) != NULL && strstr(line, " 4294967295") != NULL;
    (void)fclose(map);
    return maps_all;
}

/* Returns false if there is no such group. */
bool users_find_group(const char *name, gid_t *group);

/* Returns true if the group is the user's primary group, or lists the user. */
bool users_is_in_group(uid_t user, gid_t group);

/* These write the name, or the number if there is no name, and return `text`. */
const char *users_user_name(uid_t user, char text[static USERS_NAME_BYTES]);
const char *users_group_name(gid_t group, char text[static USERS_NAME_BYTES]);
