#include "agreement/control/leader_choice.h"

#include <string.h>

uint64_t control_leader(struct control_members members, uint64_t own_id,
        bool (*is_eligible)(const void *entry, const void *context), const void *context)
{
    for (size_t i = 0; i < members.count; i++) {
        const char *entry = (const char *)members.entries + i * members.entry_bytes;
        uint64_t id;

        memcpy(&id, entry, sizeof(id));
        if (own_id != 0 && own_id < id) {
            break;
        }
        if (is_eligible(entry, context)) {
            return id;
        }
    }
    return own_id;
}
