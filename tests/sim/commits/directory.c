#include "tests/sim/commits/directory.h"

void world_directory_free(struct world_directory *d)
{
    for (size_t i = 0; i < d->files_count; i++) {
        free(d->files[i]->records);
        free(d->files[i]);
    }
    free(d->files);
    free(d->changes);
    free(d->now.items);
    free(d->synced.items);
}

/* --- names --- */

static struct world_entry *find(const struct world_entries *entries, const char *name)
{
    for (size_t i = 0; i < entries->count; i++) {
        if (strcmp(entries->items[i].name, name) == 0) {
            return &entries->items[i];
        }
    }
    return NULL;
}

static void drop(struct world_entries *entries, const char *name)
{
    struct world_entry *entry = find(entries, name);

    if (entry != NULL) {
        *entry = entries->items[--entries->count];
    }
}

static void apply(struct world_entries *entries, const struct world_change *c)
{
    struct world_entry entry = {.file = c->file};

    memcpy(entry.name, c->to, sizeof(entry.name));
    drop(entries, c->name);
    drop(entries, c->to);
    if (c->to[0] != '\0') {
        entries->items = array_grow(entries->items, entries->count, sizeof(entry));
        entries->items[entries->count++] = entry;
    }
}

struct world_file *world_directory_find(const struct world_directory *d, const char *name)
{
    const struct world_entry *entry = find(&d->now, name);

    return entry == NULL ? NULL : entry->file;
}

static struct world_file *create(struct world_directory *d)
{
    struct world_file *f = xcalloc(1, sizeof(*f));

    d->files = array_grow(d->files, d->files_count, sizeof(struct world_file *));
    d->files[d->files_count++] = f;
    return f;
}

void world_directory_change(struct world_directory *d, const char *name, const char *to)
{
    struct world_change change = {
            .file = name[0] == '\0' ? create(d) : world_directory_find(d, name)};

    assert(change.file != NULL);
    (void)snprintf(change.name, sizeof(change.name), "%s", name);
    (void)snprintf(change.to, sizeof(change.to), "%s", to);
    apply(&d->now, &change);
    d->changes = array_grow(d->changes, d->changes_count, sizeof(change));
    d->changes[d->changes_count++] = change;
}

/* --- the disk --- */

static void write_changes(struct world_directory *d, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        apply(&d->synced, &d->changes[i]);
    }
    d->changes_count = 0;
}

void world_directory_sync(struct world_directory *d)
{
    write_changes(d, d->changes_count);
}

void world_directory_crash(struct world *w, struct world_directory *d)
{
    write_changes(d, (size_t)world_random(w, d->changes_count));
    d->now.count = 0;
    for (size_t i = 0; i < d->synced.count; i++) {
        const struct world_entry *entry = &d->synced.items[i];
        struct world_file *f = entry->file;

        f->synced += (size_t)world_random(w, f->count - f->synced);
        f->count = f->synced;
        d->now.items = array_grow(d->now.items, d->now.count, sizeof(*entry));
        d->now.items[d->now.count++] = *entry;
    }
}

void world_directory_copy(struct world_directory *to, const struct world_directory *from)
{
    assert(to->files_count == 0);
    for (size_t i = 0; i < from->now.count; i++) {
        const struct world_entry *entry = &from->now.items[i];
        struct world_file *copy;

        world_directory_change(to, "", entry->name);
        copy = world_directory_find(to, entry->name);
        for (size_t k = 0; k < entry->file->count; k++) {
            world_file_append(copy, &entry->file->records[k]);
        }
        copy->synced = copy->count;
        copy->is_copy = true;
    }
    world_directory_sync(to);
}

void world_file_append(struct world_file *f, const struct world_record *record)
{
    f->records = array_grow(f->records, f->count, sizeof(*record));
    f->records[f->count++] = *record;
}
