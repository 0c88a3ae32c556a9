/* Fencing for a pipe's directory.
 *
 * A lock on shared storage can expire while its holder is frozen, and the holder is not told. Each
 * pipe therefore has a random token, and owns the directory for as long as DIR/.owner-TOKEN exists.
 * A pipe can freeze between checking that marker and making a change, so two rules work together:
 *
 * 1. A pipe checks the marker directly before each change, after it has chosen the file to change.
 *    It therefore never changes a file that a successor has named.
 * 2. A successor removes the marker, and then renames the files that an earlier pipe may have
 *    chosen, so that their names end in its own token. A late change then finds no file. If the
 *    change comes first, the successor sees its result, as after a crash.
 *
 * A file is created as DIR/.new-TOKEN and then renamed, so that the rules cover creation too.
 *
 * The second rule does not cover the empty markers and out/.source, whose names are fixed. A pipe
 * that wakes up can still complete the one rename or removal of such a file that it had begun.
 *
 * This is a core. Functions return 0, or a negative code with a message. */
#pragma once

#include "base/files/directory.h"

enum {
    FENCE_NAME_BYTES = 32,
    FENCE_TOKEN_DIGITS = 16,
};

/* The caller sets `directory`. */
struct fence {
    /* The operations of fence_guard. They come first, so that they lead back to their fence. */
    struct directory_ops guarded;
    struct directory directory; /* The pipe's directory, which the caller has locked. */
    char token[FENCE_TOKEN_DIGITS + 1];
    char owner[FENCE_NAME_BYTES];
    char output[FENCE_NAME_BYTES]; /* The file that a run writes, output-TOKEN. */
    char scratch[FENCE_NAME_BYTES]; /* The name under which a file is created, .new-TOKEN. */
};

/* Takes the directory over. If an earlier pipe has left an unfinished output, that file is then
 * called `output`. Its writer may still have it open, so it must be replaced and not reused. */
int fence_raise(struct fence *f, uint64_t token, struct error *err);

/* Returns ERR_DENIED if another pipe has taken over. Any thread may call this. */
int fence_check(const struct fence *f, struct error *err);

/* Applies the first rule to `d`, which is the pipe's directory or one of its subdirectories. After
 * a takeover, `create` and `rename` return ERR_DENIED, and `remove` finds no file. */
void fence_guard(const struct fence *f, struct directory *d);

/* Applies the second rule to the files in the subdirectory `place` that `matches` selects by their
 * names without a token. */
int fence_take_files(const struct fence *f, const char *place, bool (*matches)(struct bytes name),
        struct error *err);

/* Returns a name without the dash and the token at its end, if it has them. */
struct bytes fence_strip_token(const char *name);

/* Like directory_fail, but reports a takeover if that has happened, as the likely cause. */
int fence_fail(const struct fence *f, const struct directory *d, const char *action,
        const char *name, struct error *err);
