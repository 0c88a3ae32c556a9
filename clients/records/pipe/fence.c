#include "clients/records/pipe/fence.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    TOKEN_DIGITS = 16,
};

static const char OWNER[] = ".owner";
static const char OUTPUT[] = "output";

/* A search for a file that another pipe has named after its token. */
struct search {
    const char *stem;
    const char *own;
    char found[FENCE_NAME_BYTES];
};

static bool is_token(const char *text)
{
    return text[0] == '-' && strlen(text + 1) == TOKEN_DIGITS &&
           strspn(text + 1, "0123456789abcdef") == TOKEN_DIGITS;
}

/* Pipes of release 0.4 and earlier use the stem without a token. */
static void match_foreign(void *context, const char *name)
{
    struct search *s = context;
    size_t size = strlen(s->stem);

    if (strncmp(name, s->stem, size) == 0 && (name[size] == '\0' || is_token(name + size)) &&
            strcmp(name, s->own) != 0) {
        (void)snprintf(s->found, sizeof(s->found), "%s", name);
    }
}

/* Renames the files of earlier pipes to `own`. */
static int take_over(struct directory *d, const char *stem, const char *own)
{
    for (;;) {
        struct search s = {.stem = stem, .own = own};
        int rc = d->ops->list(d, ".", match_foreign, &s);

        if (rc != 0 || s.found[0] == '\0') {
            return rc;
        }
        rc = d->ops->rename(d, s.found, own);
        if (rc != 0 && rc != ERR_NOT_FOUND) {
            return rc;
        }
    }
}

int fence_raise(struct fence *f, uint64_t token, struct error *err)
{
    struct directory *d = &f->directory;
    int rc;

    (void)snprintf(f->owner, sizeof(f->owner), "%s-%016" PRIx64, OWNER, token);
    (void)snprintf(f->output, sizeof(f->output), "%s-%016" PRIx64, OUTPUT, token);
    rc = take_over(d, OWNER, f->owner);
    if (rc == 0) {
        /* The previous marker may belong to another user, who need not have made it readable. */
        rc = d->ops->create(d, f->owner);
        rc = rc == 0 || rc == ERR_DENIED ? take_over(d, OUTPUT, f->output) : rc;
    }
    return rc == 0 ? 0 : directory_fail(d, "take over", ".", err);
}

int fence_check(const struct fence *f, struct error *err)
{
    struct directory d = f->directory;
    char nothing;
    size_t size;
    /* Unlike stat, opening a file makes an NFS client ask the server. */
    int rc = d.ops->read(&d, f->owner, &nothing, 0, &size);

    if (rc != 0 && rc != ERR_DENIED && rc != ERR_NOT_FOUND) {
        return directory_fail(&d, "open", f->owner, err);
    }
    if (rc != ERR_NOT_FOUND && !f->is_lock_lost(&d)) {
        return 0;
    }
    return error_set(err, ERR_DENIED,
            "another pipe has taken over %.300s, or the directory was emptied; this pipe stops "
            "without changing it, and can be started again",
            d.path);
}
