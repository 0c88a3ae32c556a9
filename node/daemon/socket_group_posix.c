#include "node/daemon/socket_group_posix.h"

#include "base/users_posix.h"

int socket_group(const char *configured, gid_t *group, struct error *err)
{
    uint64_t number;

    *group = SOCKET_GROUP_NONE;
    if (*configured == '\0') {
        return 0;
    }
    if (bytes_to_u64(bytes_text(configured), &number)) {
        if (number >= SOCKET_GROUP_NONE) {
            return error_set(err, ERR_INVALID, "\"%s\" is not a valid group number", configured);
        }
        *group = (gid_t)number;
        return 0;
    }
    if (!users_find_group(configured, group)) {
        return error_set(err, ERR_NOT_FOUND,
                "there is no group \"%s\" on this machine; create it, or use a group number",
                configured);
    }
    return 0;
}
