#include "tests/sim/files/disk.h"

#include <errno.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xmalloc.h"

/* --- memory --- */

/* The copy has the capacity that array_grow expects. */
static void *copy_array(const void *items, size_t count, size_t item_bytes)
{
    void *copy = count == 0 ? NULL : xmalloc(2 * count * item_bytes);

    return count == 0 ? NULL : memcpy(copy, items, count * item_bytes);
}

static struct disk_contents copy_contents(struct disk_contents contents)
{
    contents.bytes.data = copy_array(contents.bytes.data, contents.bytes.size, 1);
    return contents;
}

static void free_contents(struct disk_contents contents)
{
    free((void *)(uintptr_t)contents.bytes.data);
}

static void set_contents(struct disk_contents *to, struct disk_contents from)
{
    struct disk_contents copy = copy_contents(from);

    free_contents(*to);
    *to = copy;
}

static struct disk_entries copy_entries(struct disk_entries entries)
{
    entries.items = copy_array(entries.items, entries.count, sizeof(*entries.items));
    return entries;
}

void disk_init(struct disk *disk)
{
    *disk = (struct disk){.steps_left = DISK_NO_LIMIT};
}

void disk_close(struct disk *disk)
{
    for (size_t i = 0; i < disk->files_count; i++) {
        free_contents(disk->files[i].current);
        free_contents(disk->files[i].synced);
    }
    free(disk->files);
    free(disk->current.items);
    free(disk->synced.items);
    free(disk->changes);
}

void disk_copy(struct disk *to, const struct disk *from)
{
    *to = *from;
    to->files = copy_array(from->files, from->files_count, sizeof(*from->files));
    for (size_t i = 0; i < to->files_count; i++) {
        to->files[i].current = copy_contents(from->files[i].current);
        to->files[i].synced = copy_contents(from->files[i].synced);
    }
    to->current = copy_entries(from->current);
    to->synced = copy_entries(from->synced);
    to->changes = copy_array(from->changes, from->changes_count, sizeof(*from->changes));
}

/* --- names --- */

static struct disk_entry *find(const struct disk_entries *entries, const char *path)
{
    for (size_t i = 0; i < entries->count; i++) {
        if (strcmp(entries->items[i].path, path) == 0) {
            return &entries->items[i];
        }
    }
    return NULL;
}

static void drop(struct disk_entries *entries, const char *path)
{
    struct disk_entry *entry = find(entries, path);

    if (entry != NULL) {
        *entry = entries->items[--entries->count];
    }
}

static void apply(struct disk_entries *entries, const struct disk_change *change)
{
    drop(entries, change->from);
    drop(entries, change->to.path);
    if (change->to.path[0] != '\0') {
        entries->items = array_grow(entries->items, entries->count, sizeof(*entries->items));
        entries->items[entries->count++] = change->to;
    }
}

static void change_name(struct disk *disk, size_t file, const char *from, const char *to)
{
    struct disk_change change = {.to = {.file = file, .named_ns = disk->now_ns},
            .is_from_synced = from[0] == '\0',
            .is_to_synced = to[0] == '\0'};

    memcpy(change.from, from, strlen(from) + 1);
    memcpy(change.to.path, to, strlen(to) + 1);
    apply(&disk->current, &change);
    disk->changes = array_grow(disk->changes, disk->changes_count, sizeof(change));
    disk->changes[disk->changes_count++] = change;
}

/* Returns the last part of `path` if it is directly in `directory`, and otherwise NULL. */
static const char *name_in(const char *directory, const char *path)
{
    const char *slash = strrchr(path, '/');

    if (slash == NULL) {
        return strcmp(directory, ".") == 0 ? path : NULL;
    }
    return bytes_equal_text(bytes_of(path, (size_t)(slash - path)), directory) ? slash + 1 : NULL;
}

static bool has_parent(const struct disk_entries *entries, const char *path)
{
    bool is_found = name_in(".", path) != NULL;

    for (size_t i = 0; !is_found && i < entries->count; i++) {
        is_found = name_in(entries->items[i].path, path) != NULL;
    }
    return is_found;
}

/* --- durability --- */

static bool involves(const struct disk_change *change, const char *path)
{
    return path[0] != '\0' &&
           (strcmp(change->from, path) == 0 || strcmp(change->to.path, path) == 0);
}

/* Makes the changes durable that survive, and the earlier changes on which they depend. */
static void store_survivors(struct disk *disk)
{
    size_t left = 0;

    for (size_t i = disk->changes_count; i-- > 0;) {
        const struct disk_change *later = &disk->changes[i];

        for (size_t k = 0; later->survives && k < i; k++) {
            struct disk_change *earlier = &disk->changes[k];

            earlier->survives = earlier->survives || involves(earlier, later->from) ||
                                involves(earlier, later->to.path);
        }
    }
    for (size_t i = 0; i < disk->changes_count; i++) {
        if (disk->changes[i].survives) {
            apply(&disk->synced, &disk->changes[i]);
        } else {
            disk->changes[left++] = disk->changes[i];
        }
    }
    disk->changes_count = left;
}

static void sync_names(struct disk *disk, const char *directory)
{
    for (size_t i = 0; i < disk->changes_count; i++) {
        struct disk_change *c = &disk->changes[i];

        c->is_from_synced = c->is_from_synced || name_in(directory, c->from) != NULL;
        c->is_to_synced = c->is_to_synced || name_in(directory, c->to.path) != NULL;
        c->survives = c->is_from_synced && c->is_to_synced;
    }
    store_survivors(disk);
}

void disk_sync_all(struct disk *disk)
{
    for (size_t i = 0; i < disk->changes_count; i++) {
        apply(&disk->synced, &disk->changes[i]);
    }
    disk->changes_count = 0;
    for (size_t i = 0; i < disk->files_count; i++) {
        set_contents(&disk->files[i].synced, disk->files[i].current);
    }
}

static void lose_names(struct disk *disk, enum disk_loss loss, struct prng *prng)
{
    uint64_t kept = loss == DISK_LOSES_LATEST ? prng_below(prng, disk->changes_count + 1) : 0;

    for (size_t i = 0; i < disk->changes_count; i++) {
        disk->changes[i].survives = loss == DISK_LOSES_ANY ? prng_below(prng, 2) == 0 : i < kept;
    }
    store_survivors(disk);
    disk->changes_count = 0;
    /* A directory whose own name is lost takes its files with it. */
    for (size_t i = 0; i < disk->synced.count;) {
        if (has_parent(&disk->synced, disk->synced.items[i].path)) {
            i++;
        } else {
            disk->synced.items[i] = disk->synced.items[--disk->synced.count];
            i = 0;
        }
    }
    free(disk->current.items);
    disk->current = copy_entries(disk->synced);
}

static void lose_contents(struct disk_file *file, enum disk_loss loss, struct prng *prng)
{
    if (file->current.modified_ns == file->synced.modified_ns) {
        return;
    }
    if (loss == DISK_LOSES_ALL || prng_below(prng, 2) == 0) {
        set_contents(&file->current, file->synced);
    } else {
        file->current.bytes.size = (size_t)prng_below(prng, file->current.bytes.size + 1);
        set_contents(&file->synced, file->current);
    }
}

void disk_restart(struct disk *disk, enum disk_loss loss, struct prng *prng)
{
    disk->is_off = false;
    disk->steps_left = DISK_NO_LIMIT;
    if (loss != DISK_LOSES_NOTHING) {
        lose_names(disk, loss, prng);
        for (size_t i = 0; i < disk->files_count; i++) {
            lose_contents(&disk->files[i], loss, prng);
        }
    }
}

bool disk_step(struct disk *disk)
{
    if (disk->before_step != NULL && !disk->is_off) {
        disk->before_step(disk->context);
    }
    disk->is_off = disk->is_off || disk->steps_left == 0;
    if (!disk->is_off) {
        disk->steps_left -= disk->steps_left == DISK_NO_LIMIT ? 0 : 1;
        disk->now_ns++;
    }
    return !disk->is_off;
}

void disk_print(const struct disk *disk)
{
    for (size_t i = 0; i < disk->current.count; i++) {
        const struct disk_entry *entry = &disk->current.items[i];

        (void)fprintf(stderr, "  %s: %zu bytes\n", entry->path,
                disk->files[entry->file].current.bytes.size);
    }
}

/* --- the operations of a directory --- */

/* What a name refers to. */
struct target {
    struct disk *disk;
    char path[DISK_PATH_BYTES];
    const struct disk_entry *entry; /* This is NULL for the root, and for an unused name. */
};

static int fail(struct directory *d, int error)
{
    d->error = error;
    return error == ENOENT ? ERR_NOT_FOUND : error == EEXIST ? DIRECTORY_EXISTS : ERR_IO;
}

/* Returns 0 if the name is in use, ERR_NOT_FOUND if it is not, or ERR_IO if the power is off. */
static int look_up(struct directory *d, const char *name, struct target *t)
{
    bool is_root = strcmp(d->path, ".") == 0;
    int size = is_root || strcmp(name, ".") == 0
                       ? snprintf(t->path, sizeof(t->path), "%s", is_root ? name : d->path)
                       : snprintf(t->path, sizeof(t->path), "%s/%s", d->path, name);

    assert(size > 0 && size < DISK_PATH_BYTES);
    t->disk = d->context;
    t->entry = find(&t->disk->current, t->path);
    if (t->disk->is_off) {
        return fail(d, EIO);
    }
    return t->entry != NULL || strcmp(t->path, ".") == 0 ? 0 : fail(d, ENOENT);
}

static int step_and_look_up(struct directory *d, const char *name, struct target *t)
{
    (void)disk_step(d->context);
    return look_up(d, name, t);
}

static struct disk_file *file_of(const struct target *t)
{
    assert(t->entry != NULL);
    return &t->disk->files[t->entry->file];
}

static int list(struct directory *d, const char *name,
        void (*visit)(void *context, const char *entry), void *context)
{
    struct target t;
    int rc = look_up(d, name, &t);

    for (size_t i = 0; rc == 0 && i < t.disk->current.count; i++) {
        const char *entry = name_in(t.path, t.disk->current.items[i].path);

        if (entry != NULL) {
            visit(context, entry);
        }
    }
    return rc;
}

static int stat_file(struct directory *d, const char *name, struct file_status *status)
{
    struct target t;
    int rc = look_up(d, name, &t);

    *status = (struct file_status){0};
    if (rc == 0 && t.entry != NULL) {
        const struct disk_file *file = file_of(&t);
        uint64_t modified_ns = file->current.modified_ns;

        *status = (struct file_status){.size = file->current.bytes.size,
                .modified_ns = modified_ns,
                .changed_ns = modified_ns > t.entry->named_ns ? modified_ns : t.entry->named_ns,
                .is_regular = !file->is_directory};
    }
    return rc;
}

static int read_file(
        struct directory *d, const char *name, void *buffer, size_t capacity, size_t *size)
{
    struct target t;
    int rc = look_up(d, name, &t);
    struct bytes contents = rc == 0 ? file_of(&t)->current.bytes : (struct bytes){0};

    *size = contents.size < capacity ? contents.size : capacity;
    if (*size > 0) {
        memcpy(buffer, contents.data, *size);
    }
    return rc;
}

/* Returns DIRECTORY_EXISTS if the name is in use. In that case too, `t` refers to the file. */
static int add_file(struct directory *d, const char *name, bool is_directory, struct target *t)
{
    int rc = step_and_look_up(d, name, t);
    struct disk *disk = t->disk;

    if (rc != ERR_NOT_FOUND || !has_parent(&disk->current, t->path)) {
        return rc == 0 ? fail(d, EEXIST) : rc;
    }
    disk->files = array_grow(disk->files, disk->files_count, sizeof(*disk->files));
    disk->files[disk->files_count] = (struct disk_file){.current.modified_ns = disk->now_ns,
            .synced.modified_ns = disk->now_ns,
            .is_directory = is_directory};
    change_name(disk, disk->files_count++, "", t->path);
    return look_up(d, name, t);
}

static int create(struct directory *d, const char *name)
{
    struct target t;
    int rc = add_file(d, name, false, &t);

    return rc == DIRECTORY_EXISTS ? 0 : rc;
}

static int write_file(struct directory *d, const char *name, struct bytes contents)
{
    struct target t;
    int rc = add_file(d, name, false, &t);

    if (rc != 0 && rc != DIRECTORY_EXISTS) {
        return rc;
    }
    set_contents(&file_of(&t)->current, (struct disk_contents){contents, ++t.disk->now_ns});
    return 0;
}

static int make_directory(struct directory *d, const char *name)
{
    struct target t;

    return add_file(d, name, true, &t);
}

static int move(struct directory *d, const char *from, const char *to, bool may_replace)
{
    struct target source;
    struct target destination;
    int rc = step_and_look_up(d, from, &source);

    if (rc != 0) {
        return rc;
    }
    assert(!file_of(&source)->is_directory);
    if (look_up(d, to, &destination) == 0 && !may_replace) {
        return fail(d, EEXIST);
    }
    if (!has_parent(&source.disk->current, destination.path)) {
        return fail(d, ENOENT);
    }
    change_name(source.disk, source.entry->file, source.path, destination.path);
    return 0;
}

static int rename_replacing(struct directory *d, const char *from, const char *to)
{
    return move(d, from, to, true);
}

static int rename_unless_used(struct directory *d, const char *from, const char *to)
{
    return move(d, from, to, false);
}

static int remove_file(struct directory *d, const char *name)
{
    struct target t;
    int rc = step_and_look_up(d, name, &t);

    if (rc == 0) {
        assert(!file_of(&t)->is_directory);
        change_name(t.disk, t.entry->file, t.path, "");
    }
    return rc;
}

static int sync_file(struct directory *d, const char *name)
{
    struct target t;
    int rc = step_and_look_up(d, name, &t);
    const char *ignored = t.disk->ignored_syncs;

    if (rc != 0 || (ignored != NULL && fnmatch(ignored, t.path, 0) == 0)) {
        return rc;
    }
    if (t.entry == NULL || file_of(&t)->is_directory) {
        sync_names(t.disk, t.path);
    } else {
        set_contents(&file_of(&t)->synced, file_of(&t)->current);
    }
    return 0;
}

struct directory disk_directory(struct disk *disk, const char *path)
{
    static const struct directory_ops OPS = {
            .list = list,
            .stat = stat_file,
            .lstat = stat_file,
            .read = read_file,
            .create = create,
            .write = write_file,
            .make_directory = make_directory,
            .rename = rename_replacing,
            .rename_exclusive = rename_unless_used,
            .remove = remove_file,
            .sync = sync_file,
    };

    return (struct directory){.ops = &OPS, .path = path, .fd = -1, .context = disk};
}
