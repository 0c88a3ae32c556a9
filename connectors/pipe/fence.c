#include "connectors/pipe/fence.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"

#define OWNER ".owner"
#define OUTPUT "output"
#define SCRATCH ".new"

enum {
    PATH_BYTES = 2 * DIRECTORY_NAME_BYTES,
    /* Each earlier pipe can rename a file once more during a listing, so a few are enough. */
    LISTINGS_MAX = 16,
};

/* --- checking the marker --- */

static int fail_taken_over(const struct fence *f, struct error *err)
{
    return error_set(err, ERR_DENIED,
            "another pipe has taken over %.300s, or the directory was emptied; this pipe stops "
            "without changing it, and can be started again",
            f->directory.path);
}

/* Returns 0, ERR_DENIED or ERR_IO, and stores the reason for a failure in `d`. */
static int check(const struct fence *f, struct directory *d)
{
    struct directory root = f->directory;
    char nothing;
    size_t size;
    /* Unlike stat, opening a file makes an NFS client ask the server. */
    int rc = root.ops->read(&root, f->owner, &nothing, 0, &size);

    if (rc == 0 || rc == ERR_DENIED) {
        return 0;
    }
    d->error = root.error;
    return rc == ERR_NOT_FOUND ? ERR_DENIED : ERR_IO;
}

int fence_check(const struct fence *f, struct error *err)
{
    struct directory d = f->directory;
    int rc = check(f, &d);

    if (rc == ERR_IO) {
        return directory_fail(&d, "open", f->owner, err);
    }
    return rc == 0 ? 0 : fail_taken_over(f, err);
}

int fence_fail(const struct fence *f, const struct directory *d, const char *action,
        const char *name, struct error *err)
{
    return fence_check(f, err) == ERR_DENIED ? ERR_DENIED : directory_fail(d, action, name, err);
}

/* --- the first rule --- */

static const struct fence *fence_of(const struct directory *d)
{
    return (const struct fence *)d->ops;
}

static int guarded_rename(struct directory *d, const char *from, const char *to)
{
    const struct fence *f = fence_of(d);
    int rc = check(f, d);

    return rc == 0 ? f->directory.ops->rename(d, from, to) : rc;
}

static int guarded_remove(struct directory *d, const char *name)
{
    const struct fence *f = fence_of(d);
    int rc = check(f, d);

    return rc == 0 ? f->directory.ops->remove(d, name) : rc == ERR_DENIED ? ERR_NOT_FOUND : rc;
}

/* This replaces an existing file, which makes no difference for the empty markers of a pipe. */
static int guarded_create(struct directory *d, const char *name)
{
    const struct fence *f = fence_of(d);
    int rc = f->directory.ops->create(d, f->scratch);

    rc = rc == 0 ? guarded_rename(d, f->scratch, name) : rc;
    if (rc != 0) {
        struct directory keeps_error = *d;

        (void)f->directory.ops->remove(&keeps_error, f->scratch);
    }
    return rc;
}

void fence_guard(const struct fence *f, struct directory *d)
{
    assert(d->ops == f->directory.ops);
    d->ops = &f->guarded;
}

/* --- the second rule --- */

struct bytes fence_strip_token(const char *name)
{
    const char *dash = strrchr(name, '-');
    bool has_token = dash != NULL && strlen(dash + 1) == FENCE_TOKEN_DIGITS &&
                     strspn(dash + 1, "0123456789abcdef") == FENCE_TOKEN_DIGITS;

    return has_token ? bytes_of(name, (size_t)(dash - name)) : bytes_text(name);
}

/* The matching files whose names do not end in this pipe's token. */
struct foreign {
    const struct fence *fence;
    bool (*matches)(struct bytes name);
    char (*names)[DIRECTORY_NAME_BYTES];
    size_t count;
};

static void add_foreign(void *context, const char *name)
{
    struct foreign *found = context;
    struct bytes stem = fence_strip_token(name);
    bool is_own = name[stem.size] != '\0' && strcmp(name + stem.size + 1, found->fence->token) == 0;

    if (!is_own && found->matches(stem)) {
        found->names = array_grow(found->names, found->count, sizeof(*found->names));
        (void)snprintf(found->names[found->count++], sizeof(*found->names), "%s", name);
    }
}

static int take_file(
        const struct fence *f, struct directory *d, const char *place, const char *name)
{
    bool is_root = strcmp(place, ".") == 0;
    char from[PATH_BYTES];
    char to[PATH_BYTES + FENCE_NAME_BYTES];

    (void)snprintf(from, sizeof(from), "%s%s%s", is_root ? "" : place, is_root ? "" : "/", name);
    (void)snprintf(to, sizeof(to), "%.*s-%s", (int)fence_strip_token(from).size, from, f->token);
    return d->ops->rename(d, from, to);
}

/* A file that is gone may have been renamed by an earlier pipe, so the listing is repeated. */
int fence_take_files(const struct fence *f, const char *place, bool (*matches)(struct bytes name),
        struct error *err)
{
    struct directory d = f->directory;
    int rc = ERR_NOT_FOUND;

    fence_guard(f, &d);
    for (int i = 0; rc == ERR_NOT_FOUND && i < LISTINGS_MAX; i++) {
        struct foreign found = {.fence = f, .matches = matches};

        rc = d.ops->list(&d, place, add_foreign, &found);
        for (size_t k = 0; rc == 0 && k < found.count; k++) {
            rc = take_file(f, &d, place, found.names[k]);
        }
        rc = rc == 0 && found.count > 0 ? ERR_NOT_FOUND : rc;
        free(found.names);
    }
    return rc == 0 ? 0 : fence_fail(f, &d, "take over", place, err);
}

/* --- taking over --- */

static bool is_marker(struct bytes name)
{
    return bytes_equal_text(name, OWNER);
}

/* Pipes of release 0.4 and earlier write their output without a token. */
static bool is_unfinished(struct bytes name)
{
    return bytes_equal_text(name, OUTPUT) || bytes_equal_text(name, SCRATCH);
}

/* Of two pipes that do this at the same time, the later listing shows the other pipe's marker,
 * unless that has been removed. They therefore never both own the directory. */
static int replace_marker(struct fence *f, struct error *err)
{
    struct directory *d = &f->directory;
    struct foreign earlier = {.fence = f, .matches = is_marker};
    struct foreign rivals = earlier;
    int rc = d->ops->list(d, ".", add_foreign, &earlier);

    for (size_t i = 0; rc == 0 && i < earlier.count; i++) {
        rc = d->ops->remove(d, earlier.names[i]);
        rc = rc == ERR_NOT_FOUND ? 0 : rc;
    }
    rc = rc == 0 ? d->ops->create(d, f->owner) : rc;
    rc = rc == 0 ? d->ops->list(d, ".", add_foreign, &rivals) : rc;
    free(earlier.names);
    free(rivals.names);
    if (rc != 0) {
        return directory_fail(d, "take over", ".", err);
    }
    if (rivals.count > 0) {
        (void)d->ops->remove(d, f->owner);
        return fail_taken_over(f, err);
    }
    return 0;
}

int fence_raise(struct fence *f, uint64_t token, struct error *err)
{
    int rc;

    f->guarded = *f->directory.ops;
    f->guarded.create = guarded_create;
    f->guarded.rename = guarded_rename;
    f->guarded.remove = guarded_remove;
    (void)snprintf(f->token, sizeof(f->token), "%016" PRIx64, token);
    (void)snprintf(f->owner, sizeof(f->owner), OWNER "-%s", f->token);
    (void)snprintf(f->output, sizeof(f->output), OUTPUT "-%s", f->token);
    (void)snprintf(f->scratch, sizeof(f->scratch), SCRATCH "-%s", f->token);
    rc = replace_marker(f, err);
    rc = rc == 0 ? fence_take_files(f, ".", is_unfinished, err) : rc;
    (void)f->directory.ops->remove(&f->directory, f->scratch);
    return rc;
}
