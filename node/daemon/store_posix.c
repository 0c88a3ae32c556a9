#define _GNU_SOURCE /* F_OFD_SETLK and O_DIRECT */

#include "node/daemon/store_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "conf/key_file_posix.h"

#define NEW_JOURNAL STORE_COMMITS ".new"

enum {
    PRIVATE_MODE = 0600,
    PAGE_BYTES = 4096,
    IDENTITY_BYTES_MAX = 3 * 21 + 1, /* Room for "ID GENERATION FIRST", a line feed and a NUL. */
    /* A decision ends with a word that is longer than a third number. */
    DECISION_BYTES_MAX = 3 * 21 + 10,
    DECISIONS_BYTES_MAX = STORE_DECISIONS_MAX * DECISION_BYTES_MAX,
    RESERVATION_BYTES_MAX = 32, /* Room for twenty digits, a line feed and a NUL. */
    STAMP_BYTES = 2 * 20 + 2 + 1, /* Two numbers of twenty digits, their separators and a NUL. */
};

/* --- opening --- */

/* Reports errno, with the command that fixes a directory that is missing or belongs to another
 * user. */
static int fail_at(struct error *err, const char *what, const char *dir, const char *name)
{
    int reason = errno;
    int code = error_set(
            err, ERR_IO, "cannot %s node.data_dir \"%s%s\": %s", what, dir, name, strerror(reason));
    char word[400];

    if (reason == EACCES || reason == ENOENT) {
        error_append(err, "; as root, run %s%lu %s",
                access(dir, F_OK) == 0 ? "chown -R " : "install -d -m 700 -o ",
                (unsigned long)geteuid(), format_shell_word(dir, word, sizeof(word)));
    }
    return code;
}

static int lock_directory(struct store *s, const char *dir, int command, struct error *err)
{
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};

    s->lock_fd = descriptor_create(s->dir_fd, "lock", O_RDWR, PRIVATE_MODE);
    if (s->lock_fd < 0) {
        return fail_at(err, "write", dir, "/lock");
    }
    if (fcntl(s->lock_fd, command, &whole) != 0) {
        return error_set(err, ERR_IO,
                "node.data_dir \"%s\" is in use by another node: give each node a directory of its "
                "own",
                dir);
    }
    return 0;
}

/* Describes the identity file by its inode and change time, neither of which a copy preserves. */
static bool make_stamp(const struct store *s, char stamp[static STAMP_BYTES])
{
    struct stat file;

    return fstatat(s->dir_fd, "identity", &file, 0) == 0 &&
           snprintf(stamp, STAMP_BYTES, "%020" PRIu64 " %020" PRIu64 "\n", (uint64_t)file.st_ino,
                   directory_posix_status(&file).changed_ns) > 0;
}

static bool has_valid_stamp(const struct store *s)
{
    char expected[STAMP_BYTES];
    char found[STAMP_BYTES] = "";

    return make_stamp(s, expected) && pread(s->lock_fd, found, sizeof(found) - 1, 0) > 0 &&
           strcmp(found, expected) == 0;
}

/* A stamp that is lost only delays the next start, so errors are ignored and nothing is synced. */
static void write_stamp(const struct store *s)
{
    char stamp[STAMP_BYTES];

    if (make_stamp(s, stamp)) {
        (void)!pwrite(s->lock_fd, stamp, strlen(stamp), 0);
    }
}

/* Parses the line "ID GENERATION FIRST-GENERATION". Older files lack the last number. */
static bool parse_identity(struct store *s, struct bytes text)
{
    struct bytes line = bytes_cut(&text, '\n');
    struct bytes id = bytes_cut(&line, ' ');
    struct bytes generation = bytes_cut(&line, ' ');

    if (generation.data == NULL) {
        generation = line;
    }
    return text.size == 0 && bytes_to_u64(id, &s->id) && s->id != 0 &&
           bytes_to_u64(generation, &s->generation) && bytes_to_u64(line, &s->first_generation);
}

static bool is_same_attempt(
        const struct checkpoint_decision *a, const struct checkpoint_decision *b)
{
    return a->leader == b->leader && a->generation == b->generation && a->epoch == b->epoch;
}

/* Returns the index of the stored decision about the same attempt, or `decisions_count` if there
 * is none. */
static size_t find_decision(const struct store *s, const struct checkpoint_decision *decision)
{
    size_t i = 0;

    while (i < s->decisions_count && !is_same_attempt(&s->decisions[i], decision)) {
        i++;
    }
    return i;
}

/* Parses the line "LEADER GENERATION EPOCH committed|aborted". */
static bool parse_decision(struct bytes line, struct checkpoint_decision *decision)
{
    struct bytes leader = bytes_cut(&line, ' ');
    struct bytes generation = bytes_cut(&line, ' ');
    struct bytes epoch = bytes_cut(&line, ' ');

    decision->is_committed = bytes_equal_text(line, "committed");
    return bytes_to_u64(leader, &decision->leader) && decision->leader != 0 &&
           bytes_to_u64(generation, &decision->generation) &&
           bytes_to_u64(epoch, &decision->epoch) &&
           (decision->is_committed || bytes_equal_text(line, "aborted"));
}

/* Parses the decisions file, which must have at least one line, and no two lines about the same
 * attempt. */
static bool parse_decisions(struct store *s, struct bytes text)
{
    while (text.size > 0 && s->decisions_count < STORE_DECISIONS_MAX) {
        struct checkpoint_decision decision;

        if (!parse_decision(bytes_cut(&text, '\n'), &decision) ||
                find_decision(s, &decision) < s->decisions_count) {
            return false;
        }
        s->decisions[s->decisions_count++] = decision;
    }
    return text.size == 0 && s->decisions_count > 0;
}

/* Parses the line "EPOCH". A reserved epoch is never 0. */
static bool parse_reservation(struct store *s, struct bytes text)
{
    struct bytes line = bytes_cut(&text, '\n');

    return text.size == 0 && bytes_to_u64(line, &s->reserved_epoch) && s->reserved_epoch != 0;
}

static const struct file {
    const char *name;
    bool (*parse)(struct store *s, struct bytes text);
    const char *damage_message; /* The error message, which follows the file's path. */
} files[] = {
        {"identity", parse_identity, "is damaged; move it away to start as a new node"},
        {"decisions", parse_decisions,
                "is damaged; move it away to start without it, but the node will forget which "
                "checkpoints it committed"},
        {"promise", parse_reservation,
                "is damaged; move it away to start without it, but the node will forget which "
                "checkpoints it acknowledged"},
};

/* Reads and parses one file. A missing file is not an error. */
static int read_file(struct store *s, const char *dir, const struct file *file, struct error *err)
{
    uint8_t text[DECISIONS_BYTES_MAX + 1];
    struct directory d = directory_posix(s->dir_fd, dir);
    char name[32];
    size_t size;

    if (d.ops->read(&d, file->name, text, sizeof(text), &size) != 0) {
        (void)snprintf(name, sizeof(name), "/%s", file->name);
        errno = d.error;
        return errno == ENOENT ? 0 : fail_at(err, "read", dir, name);
    }
    return file->parse(s, bytes_of(text, size))
                   ? 0
                   : error_set(err, ERR_INVALID, "%s/%s %s", dir, file->name, file->damage_message);
}

static int read_all(struct store *s, const char *dir, struct error *err)
{
    int code = 0;

    for (size_t i = 0; code == 0 && i < COUNT_OF(files); i++) {
        code = read_file(s, dir, &files[i], err);
    }
    if (code == 0 && fsync(s->dir_fd) != 0) {
        code = error_set(err, ERR_IO, "cannot sync node.data_dir \"%s\": %s", dir, strerror(errno));
    }
    return code;
}

/* A new directory survives a crash only after its parent was synced. */
static int sync_parent(const struct store *s, const char *dir, struct error *err)
{
    struct directory d = directory_posix(s->dir_fd, dir);

    if (d.ops->sync(&d, "..") != 0) {
        return error_set(err, ERR_IO, "cannot sync the parent of node.data_dir \"%s\": %s", dir,
                strerror(d.error));
    }
    return 0;
}

int store_open(struct store *s, const char *dir, bool shares_process, struct error *err)
{
    bool is_new;
    int code = 0;

    *s = (struct store){.dir_fd = -1, .lock_fd = -1, .journal_fd = -1};
    if (dir[0] == '\0') {
        return 0;
    }
    is_new = mkdir(dir, 0700) == 0;
    if (!is_new && errno != EEXIST) {
        return fail_at(err, "make", dir, "");
    }
    s->dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->dir_fd < 0) {
        return fail_at(err, "open", dir, "");
    }
    if (is_new) {
        code = sync_parent(s, dir, err);
    }
    if (code == 0) {
        code = lock_directory(s, dir, shares_process ? F_OFD_SETLK : F_SETLK, err);
    }
    if (code == 0) {
        s->is_original = has_valid_stamp(s);
        code = read_all(s, dir, err);
    }
    if (code != 0) {
        store_close(s);
    }
    return code;
}

/* --- writing --- */

/* Replaces a file atomically. The replacement is durable once the directory has been synced. */
static bool swap_in(const struct store *s, const char *name, const char *text)
{
    size_t size = strlen(text);
    char temporary[32];
    bool ok;
    int fd;

    (void)snprintf(temporary, sizeof(temporary), "%s.new", name);
    fd = descriptor_create(s->dir_fd, temporary, O_WRONLY | O_TRUNC, PRIVATE_MODE);
    if (fd < 0) {
        return false;
    }
    errno = ENOSPC; /* A short write does not set errno. */
    ok = write(fd, text, size) == (ssize_t)size && fdatasync(fd) == 0;
    return close(fd) == 0 && ok && renameat(s->dir_fd, temporary, s->dir_fd, name) == 0;
}

/* Reports errno. `what` describes the contents of the file. */
static int fail_to_save(const char *what, struct error *err)
{
    return error_set(err, ERR_IO, "cannot save %s: %s", what, strerror(errno));
}

static int replace(const struct store *s, const char *name, const char *text, const char *what,
        struct error *err)
{
    if (!swap_in(s, name, text) || fsync(s->dir_fd) != 0) {
        return fail_to_save(what, err);
    }
    return 0;
}

int store_write_identity(struct store *s, uint64_t id, uint64_t generation, struct error *err)
{
    char text[IDENTITY_BYTES_MAX];
    int code;

    if (s->id != id) {
        s->first_generation = generation;
    }
    s->id = id;
    s->generation = generation;
    if (s->dir_fd < 0) {
        return 0;
    }
    (void)snprintf(text, sizeof(text), "%" PRIu64 " %" PRIu64 " %" PRIu64 "\n", id, generation,
            s->first_generation);
    code = replace(s, "identity", text, "the generation in node.data_dir", err);
    if (code == 0) {
        write_stamp(s);
    }
    return code;
}

static void write_decisions(const struct checkpoint_decision *decisions, size_t count,
        char text[static DECISIONS_BYTES_MAX + 1])
{
    size_t size = 0;

    for (size_t i = 0; i < count; i++) {
        const struct checkpoint_decision *d = &decisions[i];
        int written = snprintf(&text[size], DECISIONS_BYTES_MAX + 1 - size,
                "%" PRIu64 " %" PRIu64 " %" PRIu64 " %s\n", d->leader, d->generation, d->epoch,
                d->is_committed ? "committed" : "aborted");

        assert(written > 0 && written <= DECISION_BYTES_MAX);
        size += (size_t)written;
    }
}

/* The decisions in memory are updated only after the file is safely on disk. */
int store_write_decision(
        struct store *s, const struct checkpoint_decision *decision, struct error *err)
{
    struct checkpoint_decision kept[STORE_DECISIONS_MAX];
    size_t index = find_decision(s, decision);
    size_t count = 0;
    char text[DECISIONS_BYTES_MAX + 1];
    bool is_replaced;

    if (index < s->decisions_count && s->decisions[index].is_committed != decision->is_committed) {
        return error_set(err, ERR_INVALID,
                "epoch %" PRIu64 " of leader %" PRIu64 " was %s before, and cannot be %s now",
                decision->epoch, decision->leader, decision->is_committed ? "aborted" : "committed",
                decision->is_committed ? "committed" : "aborted");
    }
    if (index == STORE_DECISIONS_MAX) {
        index = 0; /* Evict the oldest decision. */
    }
    for (size_t i = 0; i < s->decisions_count; i++) {
        if (i != index) {
            kept[count++] = s->decisions[i];
        }
    }
    kept[count++] = *decision;
    write_decisions(kept, count, text);
    is_replaced = swap_in(s, "decisions", text);
    if (!is_replaced || fsync(s->dir_fd) != 0) {
        s->in_doubt = is_replaced;
        return error_set(err, ERR_IO,
                "cannot save the outcome of epoch %" PRIu64 " in node.data_dir: %s",
                decision->epoch, strerror(errno));
    }
    s->decisions_count = count;
    memcpy(s->decisions, kept, count * sizeof(kept[0]));
    return 0;
}

int store_write_reservation(struct store *s, uint64_t epoch, struct error *err)
{
    char text[RESERVATION_BYTES_MAX];
    int code;

    assert(epoch > s->reserved_epoch);
    (void)snprintf(text, sizeof(text), "%" PRIu64 "\n", epoch);
    code = replace(s, "promise", text, "the reserved epochs in node.data_dir", err);
    s->reserved_epoch = code == 0 ? epoch : s->reserved_epoch;
    return code;
}

/* The previous process may have died between a write and its sync, so the file is synced first. */
char *store_read_file(const struct store *s, const char *name, size_t *size, struct error *err)
{
    int fd = s->dir_fd < 0 ? -1 : openat(s->dir_fd, name, O_RDONLY | O_CLOEXEC);
    struct stat about = {.st_size = 0};
    char *text = NULL;
    ssize_t count = -1;

    err->text[0] = '\0';
    if (fd >= 0 && fstat(fd, &about) == 0 && fdatasync(fd) == 0) {
        errno = EFBIG;
        text = about.st_size <= STORE_TEXT_MAX ? malloc((size_t)about.st_size + 1) : NULL;
        count = text == NULL ? -1 : read(fd, text, (size_t)about.st_size);
    }
    if (count < 0) {
        if (s->dir_fd >= 0 && errno != ENOENT) {
            (void)error_set(err, ERR_IO, "cannot read node.data_dir/%s: %s", name, strerror(errno));
        }
        free(text);
        text = NULL;
    } else {
        text[count] = '\0';
    }
    descriptor_close(&fd);
    *size = text == NULL ? 0 : (size_t)count;
    return text;
}

int store_write_values(const struct store *s, const char *text, struct error *err)
{
    return replace(s, STORE_VALUES, text, STORE_VALUES " in node.data_dir", err);
}

int store_read_keys(const struct store *s, struct keyring *ring, struct error *err)
{
    int code = s->dir_fd < 0 ? ERR_NOT_FOUND : key_file_read(s->dir_fd, "keys", ring, err);

    if (code == ERR_INVALID) {
        return error_set(err, code,
                "the file \"keys\" in node.data_dir is damaged; copy it from another node");
    }
    return code == 0 || code == ERR_NOT_FOUND ? code
                                              : error_prefix(err, code, "node.data_dir: keys ");
}

int store_write_keys(const struct store *s, const struct keyring *ring, struct error *err)
{
    char text[KEYRING_MAX * KEYRING_KEY_TEXT_BYTES + 1];
    int code;

    text[keyring_format(ring, text)] = '\0';
    code = replace(s, "keys", text, "the cluster keys in node.data_dir", err);
    keyring_wipe(text, sizeof(text));
    return code;
}

void store_close(struct store *s)
{
    descriptor_close(&s->journal_fd);
    descriptor_close(&s->lock_fd);
    descriptor_close(&s->dir_fd);
    *s = (struct store){.dir_fd = -1, .lock_fd = -1, .journal_fd = -1};
}

/* --- the journal of commits ---
 *
 * A new file is filled with real zeros, because writing into a hole or into space from fallocate
 * changes metadata, which a sync would have to commit too. Entries bypass the page cache where the
 * file system allows it, so that an entry costs a sector instead of a page. */

static bool write_at(int fd, struct bytes data, size_t offset)
{
    errno = ENOSPC; /* A short write does not set errno. */
    return pwrite(fd, data.data, data.size, (off_t)offset) == (ssize_t)data.size;
}

/* Larger writes would make the kernel cache the file in larger units, all of which count as
 * written when an entry passes through the cache. */
static bool write_zeros(int fd, size_t from, size_t to)
{
    static const uint8_t zeros[PAGE_BYTES];

    while (from < to) {
        size_t size = MIN(PAGE_BYTES - from % PAGE_BYTES, to - from);

        if (!write_at(fd, bytes_of(zeros, size), from)) {
            return false;
        }
        from += size;
    }
    return true;
}

static bool begin_journal(struct store *s, const struct commit_write *write)
{
    descriptor_close(&s->journal_fd);
    /* A file that a crash has left is not reused, because a backup may have a link to it. */
    if (unlinkat(s->dir_fd, NEW_JOURNAL, 0) != 0 && errno != ENOENT) {
        return false;
    }
    s->journal_fd = descriptor_create(s->dir_fd, NEW_JOURNAL, O_WRONLY | O_EXCL, PRIVATE_MODE);
    if (s->journal_fd < 0) {
        return false;
    }
    if (!write_at(s->journal_fd, write->data, 0) ||
            !write_zeros(s->journal_fd, write->data.size, write->file_bytes) ||
            fdatasync(s->journal_fd) != 0 ||
            renameat(s->dir_fd, NEW_JOURNAL, s->dir_fd, STORE_COMMITS) != 0) {
        int reason = errno;

        (void)unlinkat(s->dir_fd, NEW_JOURNAL, 0); /* It must not keep a full disk full. */
        errno = reason;
        return false;
    }
    (void)fcntl(s->journal_fd, F_SETFL, O_DIRECT); /* Not all file systems support it. */
    return fsync(s->dir_fd) == 0;
}

/* A direct write needs aligned memory. It fails with EINVAL if the disk has larger sectors than
 * the journal, in which case this file uses the page cache from then on. */
static bool write_entry(int fd, const struct commit_write *write)
{
    void *aligned = NULL;
    bool ok;

    errno = posix_memalign(&aligned, PAGE_BYTES, write->data.size);
    if (errno != 0) {
        return false;
    }
    memcpy(aligned, write->data.data, write->data.size);
    ok = write_at(fd, bytes_of(aligned, write->data.size), write->offset) ||
         (errno == EINVAL && fcntl(fd, F_SETFL, 0) == 0 &&
                 write_at(fd, write->data, write->offset));
    free(aligned);
    return ok;
}

static bool append_to_journal(const struct store *s, const struct commit_write *write)
{
    assert(s->journal_fd >= 0);
    if (!write_entry(s->journal_fd, write) || fdatasync(s->journal_fd) != 0) {
        return false;
    }
    /* An entry in a file that was deleted, renamed or replaced would not survive a restart. The
     * link count cannot show that, because some FUSE file systems do not even lower it for a
     * deletion. */
    errno = ENOENT;
    return descriptor_has_name(s->journal_fd, s->dir_fd, STORE_COMMITS, 0);
}

int store_write_commits(struct store *s, const struct commit_write *write, struct error *err)
{
    if (write->offset == 0 ? begin_journal(s, write) : append_to_journal(s, write)) {
        return 0;
    }
    descriptor_close(&s->journal_fd);
    return fail_to_save(STORE_COMMITS " in node.data_dir", err);
}
