#define _GNU_SOURCE /* F_SETLEASE */
#include "connectors/spool/spool_listing_posix.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/array.h"
#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/files/listing_posix.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "connectors/formats/decompress.h"
#include "connectors/spool/spool_format.h"

enum {
    /* A new file is visible a moment before the kernel counts its writer. */
    CREATION_MS = 1000,
    EMPTY_S = 24 * 60 * 60,
    OPEN_FLAGS = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY,
};

bool spool_listing_is_blocked(const struct spool_entry *entry)
{
    return entry->state == SPOOL_BEING_WRITTEN || entry->state == SPOOL_UNREADABLE ||
           entry->state == SPOOL_UNMOVABLE;
}

bool spool_listing_is_settling(const struct spool_entry *entry)
{
    return entry->state == SPOOL_SETTLING || entry->state == SPOOL_UNTERMINATED;
}

bool spool_listing_delays_later_files(const struct spool_entry *entry)
{
    return entry->state == SPOOL_UNTERMINATED && entry->arrival == SPOOL_ARRIVAL_UNKNOWN;
}

static void free_entries(struct spool_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        free(entries[i].name);
    }
    free(entries);
}

void spool_listing_clear(struct spool_listing *l)
{
    free_entries(l->entries, l->count);
    l->entries = NULL;
    l->count = 0;
    l->listed_ms = 0;
}

/* --- selecting files by name --- */

static const char OFFICE_PREFIX[] = "~$";
static const char *const SUFFIXES[] = {"~", ".part", ".filepart", ".partial", ".tmp", ".temp",
        ".crdownload", ".download", ".opdownload", ".swp", ".swx", ".uploading", ".inprogress",
        ".incomplete", "._copying_"};

/* True if `name` matches the shell pattern `include`. NULL matches every name. */
static bool is_included(const char *name, const char *include)
{
    return include == NULL || fnmatch(include, name, 0) == 0;
}

/* A pattern spells out a part of a name if changing any one character of that part, other than
 * a dot, makes the match fail. No temporary name contains the replacement characters. */
static bool is_spelled_out(const char *name, size_t begin, size_t end, const char *include)
{
    char changed[DIRECTORY_NAME_BYTES];

    (void)snprintf(changed, sizeof(changed), "%s", name);
    for (size_t i = begin; i < end; i++) {
        int original = (unsigned char)name[i];

        changed[i] = islower(original) ? 'q' : isupper(original) ? 'Q' : '+';
        if (original != '.' && is_included(changed, include)) {
            return false;
        }
        changed[i] = name[i];
    }
    return true;
}

/* True if `name` is one that uploaders, browsers and editors give to unfinished files, such as
 * a.part, a~ or ~$a, in upper or lower case. A suffix or prefix that `include` spells out is not
 * treated as temporary: '*.tmp' selects orders.tmp, but 'orders*' and '*.t*' do not. */
static bool is_temporary(const char *name, const char *include)
{
    size_t size = strnlen(name, DIRECTORY_NAME_BYTES - 1);

    for (size_t i = 0; i < COUNT_OF(SUFFIXES); i++) {
        size_t suffix = strlen(SUFFIXES[i]);

        if (size >= suffix && strcasecmp(name + size - suffix, SUFFIXES[i]) == 0 &&
                !is_spelled_out(name, size - suffix, size, include)) {
            return true;
        }
    }
    return strncmp(name, OFFICE_PREFIX, strlen(OFFICE_PREFIX)) == 0 &&
           !is_spelled_out(name, 0, strlen(OFFICE_PREFIX), include);
}

/* --- reading the directory --- */

static bool is_own_file(const char *name)
{
    struct bytes text = bytes_text(name);

    return bytes_starts_with(text, bytes_text(SPOOL_SOURCE_FILE)) ||
           bytes_starts_with(text, bytes_text(SPOOL_TAKEN_PREFIX)) ||
           bytes_starts_with(text, bytes_text(SPOOL_HELD_PREFIX));
}

/* Classifies an entry without a system call, so that ignored files cost very little. */
static enum spool_state classify(const struct spool_listing *l, const struct listing *found)
{
    const char *name = found->name;

    return name[0] == '.'                   ? SPOOL_HIDDEN
           : found->type == DT_DIR          ? SPOOL_SUBDIRECTORY
           : !is_included(name, l->include) ? SPOOL_NOT_INCLUDED
           : is_temporary(name, l->include) ? SPOOL_TEMPORARY
                                            : SPOOL_READY;
}

static void append(struct spool_listing *l, const char *name, enum spool_state state)
{
    *ARRAY_PUSH(l->entries, l->count) =
            (struct spool_entry){.name = xmalloc_check(strdup(name)), .state = state};
}

/* readdir may miss a file that arrives while it runs, and yet return one that arrives later. To
 * keep files in order, a first pass finds the last name, and the second pass leaves later names
 * for the next listing. */
static void read_entries(struct spool_listing *l, struct listing *list)
{
    char last[DIRECTORY_NAME_BYTES] = "";

    while (listing_next(list)) {
        if (strcmp(list->name, last) > 0 && classify(l, list) == SPOOL_READY) {
            (void)snprintf(last, sizeof(last), "%s", list->name);
        }
    }
    if (list->stream != NULL) {
        rewinddir(list->stream);
    }
    while (listing_next(list)) {
        enum spool_state state = classify(l, list);

        if (!is_own_file(list->name) && (state != SPOOL_READY || strcmp(list->name, last) <= 0)) {
            append(l, list->name, state);
        }
    }
}

static int compare_names(const void *a, const void *b)
{
    const struct spool_entry *left = a;
    const struct spool_entry *right = b;

    return strcmp(left->name, right->name);
}

/* Copies the history of each name from the previous listing. */
static void inherit(struct spool_listing *l, const struct spool_listing *old)
{
    size_t at = 0;

    for (size_t i = 0; i < l->count; i++) {
        struct spool_entry *entry = &l->entries[i];
        struct spool_entry history = {
                .appeared_ms = l->listed_ms, .is_initial = old->listed_ms == 0};

        while (at < old->count && compare_names(&old->entries[at], entry) < 0) {
            at++;
        }
        if (at < old->count && compare_names(&old->entries[at], entry) == 0 &&
                old->entries[at].state != SPOOL_GONE) {
            history = old->entries[at];
        }
        history.name = entry->name;
        history.state = entry->state;
        *entry = history;
    }
}

/* --- how files arrive --- */

int spool_listing_watch(const char *path)
{
    int fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);

    if (fd >= 0 && inotify_add_watch(fd, path, IN_CREATE | IN_MOVED_TO) < 0) {
        descriptor_close(&fd);
    }
    return fd;
}

static size_t count_event_bytes(int watch)
{
    int size = 0;

    return watch >= 0 && ioctl(watch, FIONREAD, &size) == 0 ? (size_t)size : 0;
}

static void note_arrival(struct spool_listing *l, const struct spool_entry *named, uint32_t mask)
{
    struct spool_entry *entry = bsearch(named, l->entries, l->count, sizeof(*entry), compare_names);

    if (entry != NULL) {
        entry->arrival = (mask & IN_MOVED_TO) != 0 ? SPOOL_ARRIVAL_RENAMED : SPOOL_ARRIVAL_IN_PLACE;
    }
}

/* Reads `size` bytes of events. They must predate the listing, which might otherwise lack their
 * files. An event that is lost in a full queue only makes its file wait longer. */
static void read_arrivals(struct spool_listing *l, int watch, size_t size)
{
    char events[4096];
    ssize_t got;

    while (size > 0 && (got = read(watch, events, MIN(size, sizeof(events)))) > 0) {
        struct inotify_event event;

        for (size_t at = 0; at < (size_t)got; at += sizeof(event) + event.len) {
            memcpy(&event, events + at, sizeof(event));
            if (event.len > 0 && l->count > 0) {
                note_arrival(
                        l, &(struct spool_entry){.name = events + at + sizeof(event)}, event.mask);
            }
        }
        size -= (size_t)got;
    }
}

/* A rename sets the file's ctime and the directory's mtime, whereas chmod sets only the ctime. */
static bool seems_renamed(const struct spool_listing *l, struct file_status status)
{
    return status.modified_ns < status.changed_ns && status.changed_ns <= l->directory_modified_ns;
}

/* --- examining files --- */

/* Updates the entry's status. A `stable_ms` of 0 means that the file is new or has changed. */
static enum spool_state observe(struct spool_entry *entry, const struct stat *file)
{
    struct file_status status = directory_posix_status(file);

    if (entry->stable_ms != 0 && !directory_is_unmodified(status, entry->status)) {
        entry->has_changed = true;
        entry->arrival = SPOOL_ARRIVAL_IN_PLACE;
        entry->stable_ms = 0;
    }
    entry->status = status;
    return S_ISREG(file->st_mode)   ? SPOOL_READY
           : S_ISDIR(file->st_mode) ? SPOOL_SUBDIRECTORY
                                    : SPOOL_NOT_REGULAR;
}

/* Returns the state of an entry for which stat or open has just failed. */
static enum spool_state explain_failure(int directory, struct spool_entry *entry)
{
    struct stat link;

    entry->error = errno;
    if (errno != ENOENT && errno != ESTALE && errno != ELOOP && errno != ENOTDIR) {
        /* The holder of a write lease, such as Samba, makes open fail with EWOULDBLOCK. */
        return errno == EWOULDBLOCK ? SPOOL_BEING_WRITTEN : SPOOL_UNREADABLE;
    }
    return fstatat(directory, entry->name, &link, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(link.st_mode)
                   ? SPOOL_NOT_REGULAR
                   : SPOOL_GONE;
}

/* All new and changed files get the same time, so that they settle together and stay in order. */
static void observe_all(struct spool_listing *l, int directory)
{
    struct stat file;
    uint64_t now_ms;

    for (size_t i = 0; i < l->count; i++) {
        struct spool_entry *entry = &l->entries[i];

        if (entry->state == SPOOL_READY) {
            entry->state = fstatat(directory, entry->name, &file, 0) == 0
                                   ? observe(entry, &file)
                                   : explain_failure(directory, entry);
        }
    }
    now_ms = client_now_ms();
    for (size_t i = 0; i < l->count; i++) {
        struct spool_entry *entry = &l->entries[i];

        if (entry->state != SPOOL_READY || entry->stable_ms != 0) {
            continue;
        }
        entry->stable_ms = now_ms;
        if (seems_renamed(l, entry->status)) {
            entry->arrival = SPOOL_ARRIVAL_RENAMED;
        }
    }
}

bool spool_listing_refresh(struct spool_listing *l, int directory, int watch)
{
    struct spool_listing old = *l;
    size_t event_bytes = count_event_bytes(watch);
    struct listing list = listing_open(directory);
    struct stat st;

    l->entries = NULL;
    l->count = 0;
    l->listed_ms = client_now_ms();
    read_entries(l, &list);
    if (!listing_close(&list)) {
        free_entries(l->entries, l->count);
        *l = old;
        errno = list.error;
        return false;
    }
    if (l->count > 0) {
        qsort(l->entries, l->count, sizeof(*l->entries), compare_names);
    }
    inherit(l, &old);
    free_entries(old.entries, old.count);
    if (old.listed_ms != 0 && fstat(directory, &st) == 0) {
        l->directory_modified_ns = directory_posix_status(&st).modified_ns;
    }
    observe_all(l, directory);
    read_arrivals(l, watch, event_bytes);
    return true;
}

/* --- detecting writers --- */

/* statfs(2) lists most of these magic numbers. Older kernel headers do not define all of them. */
enum spool_leases spool_listing_leases_of(uint32_t type)
{
    switch (type) {
    case 0x0000EF53: /* ext2, ext3 and ext4 */
    case 0x58465342: /* XFS */
    case 0x9123683E: /* Btrfs */
    case 0x2FC12FC1: /* ZFS */
    case 0xCA451A4E: /* bcachefs */
    case 0xF2F52010: /* F2FS */
    case 0x3153464A: /* JFS */
    case 0x24051905: /* UBIFS */
    case 0x00004D44: /* FAT */
    case 0x2011BAB0: /* exFAT */
    case 0x01021994: /* tmpfs */
    case 0x858458F6: /* ramfs */
    case 0x794C7630: /* overlayfs */
        return SPOOL_LEASES_COMPLETE;
    case 0x00006969: /* NFS */
    case 0x0000517B: /* SMB */
    case 0xFE534D42: /* SMB2 */
    case 0xFF534D42: /* CIFS */
        return SPOOL_LEASES_USELESS;
    default:
        return SPOOL_LEASES_PARTIAL;
    }
}

enum spool_leases spool_listing_leases(int fd)
{
    struct statfs system;

    return fstatfs(fd, &system) == 0 ? spool_listing_leases_of((uint32_t)system.f_type)
                                     : SPOOL_LEASES_PARTIAL;
}

/* Tries to take a read lease. A writer that arrives during the lease causes a signal; SIGURG is
 * ignored by default. */
static enum spool_writers find_writers(int fd)
{
    enum spool_leases leases = spool_listing_leases(fd);

    if (leases == SPOOL_LEASES_USELESS) {
        return SPOOL_WRITERS_UNKNOWN;
    }
    if (fcntl(fd, F_SETSIG, SIGURG) != 0 || fcntl(fd, F_SETLEASE, F_RDLCK) != 0) {
        return errno == EAGAIN ? SPOOL_HAS_WRITER : SPOOL_WRITERS_UNKNOWN;
    }
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return leases == SPOOL_LEASES_COMPLETE ? SPOOL_NO_WRITER : SPOOL_WRITERS_UNKNOWN;
}

enum spool_writers spool_listing_writers(int directory, const char *name)
{
    int fd = openat(directory, name, OPEN_FLAGS);
    enum spool_writers writers = fd < 0 ? SPOOL_WRITERS_UNKNOWN : find_writers(fd);

    descriptor_close(&fd);
    return writers;
}

/* A compressed file is exempt, because its own format reveals a missing end. */
static bool ends_inside_record(int fd, uint64_t size, uint8_t terminator)
{
    uint8_t head[DECOMPRESS_MAGIC_BYTES];
    ssize_t got = pread(fd, head, sizeof(head), 0);
    uint8_t last;

    return got > 0 && decompress_detect(bytes_of(head, (size_t)got), true) == COMPRESSION_NONE &&
           pread(fd, &last, 1, (off_t)size - 1) == 1 && last != terminator;
}

static bool is_stable_for(
        const struct spool_listing *l, const struct spool_entry *entry, uint64_t duration_ms)
{
    return entry->stable_ms != 0 && l->listed_ms >= entry->stable_ms + duration_ms;
}

/* True if the file's ctime shows that it has been unchanged for SPOOL_UNTERMINATED_MS. The clock of
 * a file server may differ from ours, but it has reached at least the directory's mtime. */
static bool is_old(const struct spool_listing *l, const struct spool_entry *entry, int fd)
{
    uint64_t now_ns = spool_listing_leases(fd) == SPOOL_LEASES_COMPLETE
                              ? (uint64_t)time(NULL) * 1000000000
                              : l->directory_modified_ns;

    return now_ns >= entry->status.changed_ns + (uint64_t)SPOOL_UNTERMINATED_MS * 1000000;
}

static bool may_have_stalled(const struct spool_listing *l, const struct spool_entry *entry, int fd)
{
    if (entry->arrival == SPOOL_ARRIVAL_RENAMED || is_stable_for(l, entry, SPOOL_UNTERMINATED_MS)) {
        return false;
    }
    return ends_inside_record(fd, entry->status.size, l->terminator) && !is_old(l, entry, fd);
}

static enum spool_state check_complete(
        const struct spool_listing *l, const struct spool_entry *entry, int fd)
{
    enum spool_writers writers = find_writers(fd);

    if (writers == SPOOL_HAS_WRITER) {
        return SPOOL_BEING_WRITTEN;
    }
    if (writers == SPOOL_NO_WRITER) {
        return l->is_followed && entry->status.size == 0 && !is_stable_for(l, entry, CREATION_MS)
                       ? SPOOL_JUST_CREATED
                       : SPOOL_READY;
    }
    if (entry->status.size == 0 &&
            entry->status.modified_ns / 1000000000 + EMPTY_S > (uint64_t)time(NULL)) {
        return SPOOL_EMPTY;
    }
    if (!is_stable_for(l, entry, SPOOL_SETTLE_MS)) {
        return entry->has_changed ? SPOOL_BEING_WRITTEN : SPOOL_SETTLING;
    }
    if (may_have_stalled(l, entry, fd)) {
        return entry->has_changed ? SPOOL_BEING_WRITTEN : SPOOL_UNTERMINATED;
    }
    return SPOOL_READY;
}

int spool_listing_open(const struct spool_listing *l, int directory, struct spool_entry *entry)
{
    int fd = openat(directory, entry->name, OPEN_FLAGS);
    struct stat file;

    entry->state = fd >= 0 && fstat(fd, &file) == 0 ? observe(entry, &file)
                                                    : explain_failure(directory, entry);
    if (entry->state == SPOOL_READY && !l->is_trusted) {
        entry->state = check_complete(l, entry, fd);
    }
    if (entry->state == SPOOL_READY) {
        return fd;
    }
    descriptor_close(&fd);
    return -1;
}

/* --- reports --- */

enum {
    NAMED_MAX = 5, /* entries with a line of their own, per reason and period */
    LINES_MAX = 8, /* The most lines per reason and period, including summary lines. */
    PERIOD_MS = 10 * 60 * 1000,
    /* A follower does not report uploads that finish within this time. */
    GRACE_MS = 2000,
    LINE_BYTES = 1024,
};

/* A message consists of `before`, the path and `after`. A summary consists of a number and
 * `plural`. */
static const struct {
    const char *before;
    const char *after;
    const char *plural;
} TEXTS[SPOOL_STATES] = {
        [SPOOL_SETTLING] = {"",
                " will be sent once it has not changed for 5 s, because its writers cannot be "
                "detected here",
                "files must stay unchanged for 5 s"},
        [SPOOL_UNTERMINATED] = {"",
                " ends inside a line and may be incomplete, so it will be sent once it has not "
                "changed for a minute",
                "files end inside a line"},
        [SPOOL_BEING_WRITTEN] = {"", " is still being written", "files are still being written"},
        [SPOOL_UNREADABLE] = {"cannot read ", ": ", "files cannot be read"},
        [SPOOL_UNMOVABLE] = {"cannot rename ", " in order to send it: ", "files cannot be renamed"},
        [SPOOL_EMPTY] = {"ignoring ",
                " until it has contents or is a day old, because its writers cannot be detected "
                "here",
                "empty files are ignored"},
        [SPOOL_HIDDEN] = {"ignoring ", ", because its name begins with a dot",
                "hidden files are ignored"},
        [SPOOL_TEMPORARY] = {"ignoring ",
                ", because it has a temporary name; to send it, rename it or spell out that part "
                "of the name in --include",
                "files with temporary names are ignored"},
        [SPOOL_NOT_INCLUDED] = {"ignoring ", ", because it does not match --include",
                "files do not match --include"},
        [SPOOL_SUBDIRECTORY] = {"ignoring the subdirectory ",
                "; only files directly in the directory are sent", "subdirectories are ignored"},
        [SPOOL_NOT_REGULAR] = {"ignoring ",
                ", because it is neither a regular file nor a link to one",
                "entries are not regular files"},
};

_Static_assert(SPOOL_SETTLE_MS == 5000 && SPOOL_UNTERMINATED_MS == 60000,
        "the messages state these times");

void spool_report_line(const struct spool_report *r, bool is_problem, const char *format, ...)
{
    char text[LINE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (r->print != NULL) {
        r->print(r->context, is_problem, text);
    }
}

void spool_report_describe(const struct spool_entry *entry, const char *path, struct error *text)
{
    bool has_error = entry->state == SPOOL_UNREADABLE || entry->state == SPOOL_UNMOVABLE;

    (void)error_set(text, 0, "%s%.200s/%s%s%s", TEXTS[entry->state].before, path, entry->name,
            TEXTS[entry->state].after, has_error ? strerror(entry->error) : "");
}

/* Returns true if the entry should be reported now. On a file system where files have to settle,
 * all of them do, so a follower mentions settling only for the first listing. */
static bool is_due(const struct spool_listing *l, const struct spool_entry *entry)
{
    if (TEXTS[entry->state].before == NULL || (entry->reported & (1U << entry->state)) != 0) {
        return false;
    }
    return entry->is_initial || !l->is_followed ||
           (entry->state != SPOOL_SETTLING && l->listed_ms >= entry->appeared_ms + GRACE_MS);
}

static void report_entry(const struct spool_report *r, const struct spool_listing *l,
        const struct spool_entry *entry, const char *path)
{
    bool is_blocked = spool_listing_is_blocked(entry);
    struct error text;

    spool_report_describe(entry, path, &text);
    if (spool_listing_delays_later_files(entry)) {
        error_append(&text, "; the later files wait for it");
    }
    spool_report_line(r, is_blocked, "%s%s", text.text,
            is_blocked && l->is_followed ? "; it will be sent as soon as possible" : "");
}

static void report_rest(const struct spool_report *r, const struct spool_entry *first,
        uint64_t count, const char *path)
{
    char number[FORMAT_TEXT_BYTES];

    spool_report_line(r, spool_listing_is_blocked(first), "%s more %s, beginning with %s/%s",
            format_count(count, number), TEXTS[first->state].plural, path, first->name);
}

void spool_report_listing(struct spool_report *r, struct spool_listing *l, const char *path)
{
    const struct spool_entry *first[SPOOL_STATES] = {0};
    uint64_t rest[SPOOL_STATES] = {0};

    if (r->period_ms == 0 || l->listed_ms >= r->period_ms + PERIOD_MS) {
        r->period_ms = l->listed_ms;
        memset(r->lines, 0, sizeof(r->lines));
    }
    for (size_t i = 0; i < l->count; i++) {
        struct spool_entry *entry = &l->entries[i];

        if (r->lines[entry->state] >= LINES_MAX || !is_due(l, entry)) {
            continue;
        }
        entry->reported |= (uint16_t)(1U << entry->state);
        if (r->lines[entry->state] < NAMED_MAX) {
            r->lines[entry->state]++;
            report_entry(r, l, entry, path);
        } else if (rest[entry->state]++ == 0) {
            first[entry->state] = entry;
        }
    }
    for (size_t state = 0; state < SPOOL_STATES; state++) {
        if (first[state] == NULL) {
            continue;
        }
        r->lines[state]++;
        if (rest[state] == 1) {
            report_entry(r, l, first[state], path);
        } else {
            report_rest(r, first[state], rest[state], path);
        }
    }
}
