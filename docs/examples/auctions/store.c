#define _GNU_SOURCE
#include "store.h"

#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "query.h"
#include "util.h"

#define ABANDONED_MAX 2 /* In a network split, so many snapshots may still be in progress. */

/* A file in the directory `parts` that belongs to this job. */
struct part {
    struct name name;
    uint64_t number;
    uint64_t attempt;
};

struct listing {
    struct part *parts; /* The parts of one snapshot are adjacent. */
    size_t count;
};

static struct name head_name(const struct store *store, struct snapshot head)
{
    return format_name("head-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64
                       "-%" PRIu64 "-%" PRIu64,
            store->identity.job_id, head.format, head.sweep_id, head.seal, head.number,
            head.attempt, head.parts, head.watermark);
}

static bool parse_head_name(const char *name, uint64_t *job_id, struct snapshot *head)
{
    return scan_text(&name, "head") && scan_field(&name, job_id) &&
           scan_field(&name, &head->format) && scan_field(&name, &head->sweep_id) &&
           scan_field(&name, &head->seal) && scan_field(&name, &head->number) &&
           scan_field(&name, &head->attempt) && scan_field(&name, &head->parts) &&
           scan_field(&name, &head->watermark) && *name == '\0';
}

static struct name part_prefix(const struct store *store)
{
    return format_name("job%" PRIu64 "-", store->identity.job_id);
}

struct name store_part_name(
        const struct store *store, struct snapshot snapshot, size_t rank, const char *suffix)
{
    return format_name("parts/%s%" PRIu64 "-%" PRIu64 "-%zu.%s", part_prefix(store).text,
            snapshot.number, snapshot.attempt, rank, suffix);
}

/* Returns whether a system call has succeeded. Other copies may rename or delete a file at any
 * time, so a missing file is normal. Any other error ends the process. */
static bool was_found(const struct store *store, const char *name, int result)
{
    if (result < 0 && errno != ENOENT && errno != ESTALE) {
        err(1, "%s/%s", store->path, name);
    }
    return result >= 0;
}

static bool exists(const struct store *store, const char *name)
{
    return was_found(store, name, faccessat(store->fd, name, F_OK, 0));
}

static bool move(const struct store *store, struct name from, struct name to)
{
    return was_found(store, to.text, renameat(store->fd, from.text, store->fd, to.text));
}

bool store_move_head(const struct store *store, struct name from, struct snapshot to)
{
    return move(store, format_name("job/%s", from.text),
            format_name("job/%s", head_name(store, to).text));
}

static void make_directory(const struct store *store, const char *name)
{
    if (mkdirat(store->fd, name, 0777) != 0 && errno != EEXIST) {
        err(1, "cannot write to the store %s", store->path);
    }
}

int store_list_directory(const struct store *store, const char *name, struct dirent ***entries)
{
    int count = scandirat(store->fd, name, entries, NULL, alphasort);

    if (count < 0) {
        err(1, "cannot read %s/%s", store->path, name);
    }
    return count;
}

/* Some shared file systems cannot sync a directory, and report that with EINVAL. */
void store_sync_directory(const struct store *store, const char *name)
{
    int fd = openat(store->fd, name, O_RDONLY);

    if (fd < 0 || (fsync(fd) != 0 && errno != EINVAL) || close(fd) != 0) {
        err(1, "cannot sync %s/%s", store->path, name);
    }
}

FILE *store_open_file(const struct store *store, const char *name)
{
    int fd = openat(store->fd, name, O_RDONLY);

    return was_found(store, name, fd) ? fdopen(fd, "r") : NULL;
}

FILE *store_create_file(const struct store *store, const char *name)
{
    int fd = openat(store->fd, name, O_WRONLY | O_CREAT | O_EXCL, 0666);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w");

    if (file == NULL) {
        err(1, "cannot create %s/%s", store->path, name);
    }
    return file;
}

bool store_finish_file(const struct store *store, FILE *file)
{
    bool is_synced = fflush(file) == 0 && !ferror(file) && fsync(fileno(file)) == 0;

    if (fclose(file) == 0 && is_synced) {
        return true;
    }
    if (errno != ESTALE) {
        err(1, "cannot write to the store %s", store->path);
    }
    return false;
}

void store_open(struct store *store, const char *path)
{
    *store = (struct store){.path = path, .fd = open(path, O_RDONLY | O_DIRECTORY)};
    if (store->fd < 0) {
        err(1, "cannot open the store %s", path);
    }
}

bool store_has_job(const struct store *store)
{
    /* The order of these checks matters, because another copy may be creating the job. */
    bool has_output = exists(store, "output");
    bool has_job = exists(store, "job");

    if (has_output && !has_job) {
        errx(1, "the store %s contains \"output\" but no job; use an empty directory", store->path);
    }
    return has_job;
}

void store_create_job(struct store *store, const struct input *input)
{
    uint64_t input_checksum = input->is_followed ? input->names_checksum : input->seal;

    store->identity =
            (struct identity){random_id(), query_info.version, query_info.row_size, input_checksum};
    struct name draft = format_name("new-%" PRIu64, store->identity.job_id);
    struct name unused = format_name("unused-%" PRIu64, store->identity.job_id);
    struct name first =
            head_name(store, (struct snapshot){.format = STORE_FORMAT, .seal = input->seal});

    make_directory(store, draft.text);
    FILE *file = store_create_file(store, format_name("%s/identity", draft.text).text);
    FILE *head = store_create_file(store, format_name("%s/%s", draft.text, first.text).text);

    fwrite(&store->identity, sizeof(store->identity), 1, file);
    store_finish_file(store, file);
    store_finish_file(store, head);
    store_sync_directory(store, draft.text);

    /* Renaming onto a directory with files fails, so only one copy can create the job. */
    if (renameat(store->fd, draft.text, store->fd, "job") == 0) {
        warnx("the store was empty, so this is a new job");
    } else if (move(store, draft, unused)) {
        /* NFS may report a successful rename as failed, but the second would then have failed. */
        unlinkat(store->fd, format_name("%s/identity", unused.text).text, 0);
        unlinkat(store->fd, format_name("%s/%s", unused.text, first.text).text, 0);
        unlinkat(store->fd, unused.text, AT_REMOVEDIR);
    }
}

void store_require_seal(const struct store *store, uint64_t seal, const struct input *input)
{
    if (seal == 0 || seal == input->seal) {
        return;
    }
    if (input->is_followed) {
        errx(1, "the job in %s has already run without --follow, so its input cannot grow",
                store->path);
    }
    errx(1, "the store %s belongs to another input; restore its files, or use a new store",
            store->path);
}

/* Returns the number of heads in one listing. */
static int find_heads(const struct store *store, uint64_t *job_id, struct snapshot *head)
{
    struct dirent **entries;
    int count = store_list_directory(store, "job", &entries);
    int heads = 0;

    for (int i = 0; i < count; i++) {
        struct snapshot found = {0};
        uint64_t id;

        if (parse_head_name(entries[i]->d_name, &id, &found)) {
            *job_id = id;
            *head = found;
            heads++;
        }
        free(entries[i]);
    }
    free(entries);
    return heads;
}

static bool read_identity(const struct store *store, struct identity *identity)
{
    FILE *file = store_open_file(store, "job/identity");

    if (file == NULL) {
        return false;
    }
    bool is_whole = fread(identity, sizeof(*identity), 1, file) == 1;

    fclose(file);
    return is_whole;
}

static uint64_t checksum_of_program(void)
{
    FILE *file = fopen("/proc/self/exe", "r");
    uint64_t checksum = 0;
    char block[4096];

    while (file != NULL && !feof(file) && !ferror(file)) {
        checksum = hash_bytes(checksum, block, fread(block, 1, sizeof(block), file));
    }
    if (file == NULL || ferror(file)) {
        err(1, "cannot read /proc/self/exe");
    }
    fclose(file);
    return checksum;
}

/* Returns whether the store names this executable. Exits if it names another one. */
static bool check_program(const struct store *store, struct name prefix, struct name own)
{
    struct dirent **entries;
    int count = store_list_directory(store, "job", &entries);
    bool is_named = false;

    for (int i = 0; i < count; i++) {
        const char *rest = entries[i]->d_name;

        if (strcmp(rest, own.text) == 0) {
            is_named = true;
        } else if (scan_text(&rest, prefix.text)) {
            errx(1,
                    "the store %s was written by another executable; use a new store, or delete "
                    "%s/job/%s if the query's state and results are unchanged",
                    store->path, store->path, entries[i]->d_name);
        }
        free(entries[i]);
    }
    free(entries);
    return is_named;
}

/* If two executables claim a store at once, at least one finds the other in its second check. */
static void claim_for_program(const struct store *store)
{
    struct name prefix = format_name("program-%" PRIu64 "-", store->identity.job_id);
    struct name own = format_name("%s%" PRIu64, prefix.text, checksum_of_program());

    if (check_program(store, prefix, own)) {
        return;
    }
    int fd = openat(store->fd, format_name("job/%s", own.text).text, O_WRONLY | O_CREAT, 0666);

    if (fd < 0 || close(fd) != 0) {
        err(1, "cannot write to the store %s", store->path);
    }
    store_sync_directory(store, "job");
    check_program(store, prefix, own);
}

void store_join_job(struct store *store, const struct input *input)
{
    struct identity *identity = &store->identity;

    if (!read_identity(store, identity)) {
        errx(1, "%s/job/identity is missing or damaged", store->path);
    }
    if (identity->query_version != query_info.version ||
            identity->row_size != query_info.row_size) {
        errx(1, "the store %s belongs to another query, of version %" PRIu64 "; use a new store",
                store->path, identity->query_version);
    }
    if (identity->input_checksum != input->names_checksum &&
            identity->input_checksum != input->seal) {
        errx(1, "the store %s belongs to another input%s; restore its files, or use a new store",
                store->path, input->is_followed ? ", or to a job that began without --follow" : "");
    }
    claim_for_program(store);
    make_directory(store, "parts");
    make_directory(store, "output");
    store_sync_directory(store, ".");
}

/* The caller frees the array. */
static struct listing list_parts(const struct store *store)
{
    struct dirent **entries;
    int count = store_list_directory(store, "parts", &entries);
    struct listing listing = {.parts = resize(NULL, (size_t)count, sizeof(struct part))};

    for (int i = 0; i < count; i++) {
        struct part *part = &listing.parts[listing.count];
        const char *text = entries[i]->d_name;

        if (scan_text(&text, part_prefix(store).text) && scan_number(&text, &part->number) &&
                scan_field(&text, &part->attempt)) {
            part->name = format_name("parts/%s", entries[i]->d_name);
            listing.count++;
        }
        free(entries[i]);
    }
    free(entries);
    return listing;
}

/* Deletes the listed parts of all snapshots up to the given number, except those of `head`. */
static void delete_parts(
        const struct store *store, struct listing listing, struct snapshot head, uint64_t last)
{
    for (size_t i = 0; i < listing.count; i++) {
        const struct part *part = &listing.parts[i];
        bool is_committed = part->number == head.number && part->attempt == head.attempt;

        if (part->number <= last && !is_committed) {
            unlinkat(store->fd, part->name.text, 0);
        }
    }
}

struct snapshot store_read_head(const struct store *store)
{
    struct snapshot head = {0};
    uint64_t job_id = 0;

    for (int i = 0; find_heads(store, &job_id, &head) != 1; i++) {
        if (i == LISTINGS_MAX) {
            errx(1, "%s/job is damaged: it must contain exactly one head", store->path);
        }
        usleep(TICK_MS * 1000);
    }
    if (job_id != store->identity.job_id) {
        struct listing listing = list_parts(store);

        delete_parts(store, listing, head, UINT64_MAX);
        free(listing.parts);
        errx(1, "the store %s was emptied, and now belongs to another job", store->path);
    }
    return head;
}

const char *store_commit(const struct store *store, struct snapshot head, struct snapshot next)
{
    for (size_t rank = 0; rank < next.parts; rank++) {
        if (!exists(store, store_part_name(store, next, rank, "state").text)) {
            return "a part is missing, so other copies are ahead or the store is not shared";
        }
    }
    /* This is the fence: once the head has a successor, its old name is gone. On NFS, a rename that
     * reports a failure may still have succeeded, so the loser must not delete its parts. */
    if (!store_move_head(store, head_name(store, head), next)) {
        return "other copies have committed first";
    }
    return NULL;
}

void store_publish_part(
        const struct store *store, struct name results, uint64_t number, size_t rank)
{
    struct name output = format_name("output/%010" PRIu64 "-%zu.csv", number, rank);

    /* If the file is missing, the part has no results, or they are already published. */
    if (!move(store, results, output) && exists(store, results.text)) {
        errx(1, "cannot publish %s/%s", store->path, output.text);
    }
}

void store_publish(const struct store *store, struct snapshot head)
{
    store_sync_directory(store, "job"); /* No result may appear before its commit is durable. */
    for (size_t rank = 0; rank < head.parts; rank++) {
        store_publish_part(store, store_part_name(store, head, rank, "results"), head.number, rank);
    }
    store_sync_directory(store, "output");
    struct listing listing = list_parts(store);

    delete_parts(store, listing, head, head.number);
    free(listing.parts);
}

/* Room is short if the store could not hold its present parts a second time. */
static bool needs_sweep(const struct store *store, struct listing listing, struct snapshot head)
{
    uint64_t bytes = 0, attempt = 0;
    size_t uncommitted = 0;
    struct statvfs disk;

    for (size_t i = 0; i < listing.count; i++) {
        const struct part *part = &listing.parts[i];
        struct stat status;

        if (fstatat(store->fd, part->name.text, &status, 0) == 0) {
            bytes += (uint64_t)status.st_size;
        }
        if (part->number > head.number && part->attempt != attempt) {
            attempt = part->attempt;
            uncommitted++;
        }
    }
    bool is_short = fstatvfs(store->fd, &disk) == 0 && disk.f_bavail * disk.f_frsize < bytes;

    return uncommitted > (is_short ? 0 : ABANDONED_MAX);
}

/* The order matters. Whoever wrote a listed part had read the head before the listing, and cannot
 * commit once that head has a new name. */
void store_sweep(const struct store *store, struct snapshot *head)
{
    struct listing listing = list_parts(store);
    struct snapshot fenced = *head;

    fenced.sweep_id = random_id();
    if (needs_sweep(store, listing, *head) &&
            store_move_head(store, head_name(store, *head), fenced)) {
        *head = fenced;
        store_sync_directory(store, "job");
        delete_parts(store, listing, fenced, UINT64_MAX);
        warnx("deleted the parts of abandoned snapshots");
    }
    free(listing.parts);
}
