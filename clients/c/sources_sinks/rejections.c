#include "clients/c/sources_sinks/rejections.h"

#include "base/array.h"
#include "base/text/format.h"

static struct rejections_sender *find(struct rejections *r, uint64_t id)
{
    return array_find_id(r->senders, r->sender_count, sizeof(*r->senders), id);
}

static void remove_sender(struct rejections *r, struct rejections_sender *sender)
{
    array_remove(r->senders, &r->sender_count, (size_t)(sender - r->senders), 1, sizeof(*sender));
}

static int explain(const struct rejections *r, uint64_t count, struct error *err)
{
    char text[FORMAT_TEXT_BYTES];

    return error_set(err, ERR_INVALID,
            "%s %s rejected, and the program did not read the error; the latest reason: %.400s",
            format_count(count, text), count == 1 ? "record was" : "records were",
            r->latest_reason.text);
}

void rejections_add(struct rejections *r, uint64_t sender, const char *reason)
{
    struct rejections_sender *known = find(r, sender);

    if (known == NULL) {
        if (r->sender_count == REJECTIONS_SENDERS_MAX) {
            r->evicted += r->senders[0].unread;
            remove_sender(r, &r->senders[0]);
        }
        known = &r->senders[r->sender_count++];
        known->unread = 0;
    }
    *known = (struct rejections_sender){.id = sender, .unread = known->unread + 1};
    (void)error_set_text(&r->latest_reason, 0, reason);
}

void rejections_on_timeout(struct rejections *r, uint64_t sender)
{
    struct rejections_sender *known = find(r, sender);

    if (known != NULL) {
        known->is_hidden = true;
    }
}

void rejections_on_read(struct rejections *r, uint64_t sender)
{
    struct rejections_sender *known = find(r, sender);

    if (known != NULL && !known->is_hidden) {
        remove_sender(r, known);
    }
}

int rejections_report(struct rejections *r, uint64_t sender, struct error *err)
{
    struct rejections_sender *known = find(r, sender);

    if (known == NULL || known->is_reported) {
        return 0;
    }
    known->is_reported = true;
    known->is_hidden = false;
    return explain(r, known->unread, err);
}

int rejections_check(const struct rejections *r, struct error *err)
{
    uint64_t count = r->evicted;

    for (size_t i = 0; i < r->sender_count; i++) {
        count += r->senders[i].unread;
    }
    return count == 0 ? 0 : explain(r, count, err);
}

uint64_t rejections_count_unreported(const struct rejections *r)
{
    uint64_t count = r->evicted;

    for (size_t i = 0; i < r->sender_count; i++) {
        if (!r->senders[i].is_reported) {
            count += r->senders[i].unread;
        }
    }
    return count;
}
