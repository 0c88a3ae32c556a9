#include "node/commit/state/value.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

void commit_value_clear(struct commit_value *value)
{
    free(value->text);
    *value = (struct commit_value){.text = NULL};
}

static bool can_decode(const char *text)
{
    struct control_memory memory;
    struct epoch_message msg;
    bool ok;

    control_memory_init(&memory);
    ok = epoch_message_read(&memory, bytes_text(text), &msg);
    control_memory_close(&memory);
    return ok;
}

bool commit_value_set(
        struct commit *c, struct commit_value *value, const struct epoch_value *proposal)
{
    const struct epoch_message accept = {EPOCH_ACCEPT, .accept = *proposal};

    if (epoch_message_write(&accept, c->text, COMMIT_TEXT_BYTES) != 0 || !can_decode(c->text)) {
        return false;
    }
    commit_value_clear(value);
    value->text = strcpy(xmalloc(strlen(c->text) + 1), c->text);
    value->epoch = proposal->epoch;
    value->keeper = proposal->keeper;
    value->term = proposal->term;
    return true;
}

struct epoch_value commit_value_read(struct commit *c, const struct commit_value *value)
{
    struct epoch_message msg;
    bool ok = epoch_message_read(&c->memory, bytes_text(value->text), &msg);

    assert(ok); /* commit_value_set has decoded the same text. */
    (void)ok;
    return msg.accept;
}
