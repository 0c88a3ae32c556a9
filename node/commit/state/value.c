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
    struct control_commit msg;
    bool ok;

    control_memory_init(&memory);
    ok = control_read_commit(&memory, bytes_text(text), &msg);
    control_memory_close(&memory);
    return ok;
}

bool commit_value_set(
        struct commit *c, struct commit_value *value, const struct control_commit *msg)
{
    struct control_commit accept = *msg;

    accept.step = CONTROL_ACCEPT;
    if (control_write_commit(&accept, c->text, COMMIT_TEXT_BYTES) != 0 || !can_decode(c->text)) {
        return false;
    }
    commit_value_clear(value);
    value->text = strcpy(xmalloc(strlen(c->text) + 1), c->text);
    value->epoch = msg->epoch;
    value->keeper = msg->keeper;
    value->term = commit_term_of(msg);
    return true;
}

struct control_commit commit_value_read(struct commit *c, const struct commit_value *value)
{
    struct control_commit msg;
    bool ok = control_read_commit(&c->memory, bytes_text(value->text), &msg);

    assert(ok); /* commit_value_set has decoded the same text. */
    (void)ok;
    return msg;
}
