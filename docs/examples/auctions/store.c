#define _GNU_SOURCE
#include "store.h"

#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

#include "query.h"
#include "util.h"

#define LISTINGS_MAX 100

struct identity {
    uint64_t job_id;
    uint64_t query_version;
    uint64_t row_size;
    uint64_t input_checksum;
};

static struct name format_name(const char *format, ...)
{
    struct name name;
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(name.text, sizeof(name.text), format, arguments);
    va_end(arguments);
    return name;
}

static struct name head_name(struct snapshot head)
{
    return format_name("job/head-%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%" PRIu64, head.number,
            head.attempt, head.parts, head.watermark);
}

static bool parse_head_name(const char *name, struct snapshot *head)
{
    return scan_text(&name, "head-") && scan_number(&name, &head->number) &&
           scan_text(&name, "-") && scan_number(&name, &head->attempt) && scan_text(&name, "-") &&
           scan_number(&name, &head->parts) && scan_text(&name, "-") &&
           scan_number(&name, &head->watermark) && *name == '\0';
}

struct name store_part_name(struct snapshot snapshot, size_t rank, const char *suffix)
{
    return format_name("parts/%" PRIu64 "-%" PRIu64 "-%zu.%s", snapshot.number, snapshot.attempt,
            rank, suffix);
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

static void make_directory(const struct store *store, const char *name)
{
    if (mkdirat(store->fd, name, 0777) != 0 && errno != EEXIST) {
        err(1, "cannot write to the store %s", store->path);
    }
}

static DIR *open_directory(const struct store *store, const char *name)
{
    int fd = openat(store->fd, name, O_RDONLY);
    DIR *directory = fd < 0 ? NULL : fdopendir(fd);

    if (directory == NULL) {
        err(1, "cannot open %s/%s", store->path, name);
    }
    return directory;
}

void store_sync_directory(const struct store *store, const char *name)
{
    int fd = openat(store->fd, name, O_RDONLY);

    if (fd < 0 || fsync(fd) != 0 || close(fd) != 0) {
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

void store_create_job(const struct store *store, uint64_t input_checksum)
{
    struct identity identity = {
            random_id(), query_info.version, query_info.row_size, input_checksum};
    struct name draft = format_name("new-%" PRIu64, identity.job_id);
    struct name unused = format_name("unused-%" PRIu64, identity.job_id);

    make_directory(store, draft.text);
    FILE *file = store_create_file(store, format_name("%s/identity", draft.text).text);
    FILE *head = store_create_file(store, format_name("%s/head-0-0-0-0", draft.text).text);

    fwrite(&identity, sizeof(identity), 1, file);
    store_finish_file(store, file);
    store_finish_file(store, head);
    store_sync_directory(store, draft.text);

    /* Renaming onto a directory with files fails, so only one copy can create the job. */
    if (renameat(store->fd, draft.text, store->fd, "job") == 0) {
        warnx("the store was empty, so this is a new job");
    } else if (move(store, draft, unused)) {
        /* NFS may report a successful rename as failed, but the second would then have failed. */
        unlinkat(store->fd, format_name("%s/identity", unused.text).text, 0);
        unlinkat(store->fd, format_name("%s/head-0-0-0-0", unused.text).text, 0);
        unlinkat(store->fd, unused.text, AT_REMOVEDIR);
    }
}

uint64_t store_join_job(const struct store *store, uint64_t input_checksum)
{
    FILE *file = store_open_file(store, "job/identity");
    struct identity identity;

    if (file == NULL || fread(&identity, sizeof(identity), 1, file) != 1) {
        errx(1, "%s/job/identity is missing or damaged", store->path);
    }
    fclose(file);
    if (identity.query_version != query_info.version || identity.row_size != query_info.row_size) {
        errx(1, "the store %s belongs to another query, of version %" PRIu64 "; use a new store",
                store->path, identity.query_version);
    }
    if (identity.input_checksum != input_checksum) {
        errx(1, "the store %s belongs to another input; use a new store", store->path);
    }
    make_directory(store, "parts");
    make_directory(store, "output");
    store_sync_directory(store, ".");
    return identity.job_id;
}

/* A listing that overlaps a commit can contain both heads or neither, and is then repeated. */
struct snapshot store_read_head(const struct store *store)
{
    for (int i = 0; i < LISTINGS_MAX; i++) {
        DIR *directory = open_directory(store, "job");
        struct snapshot head = {0}, found;
        int count = 0;

        for (struct dirent *entry = readdir(directory); entry; entry = readdir(directory)) {
            if (parse_head_name(entry->d_name, &found)) {
                head = found;
                count++;
            }
        }
        closedir(directory);
        if (count == 1) {
            return head;
        }
        usleep(TICK_MS * 1000);
    }
    errx(1, "%s/job is damaged: it must contain exactly one head", store->path);
}

const char *store_commit(const struct store *store, struct snapshot head, struct snapshot next)
{
    for (size_t rank = 0; rank < next.parts; rank++) {
        if (!exists(store, store_part_name(next, rank, "state").text)) {
            return "a part is missing, so other copies are ahead or the store is not shared";
        }
    }
    /* This is the fence: once the head has a successor, its old name is gone. On NFS, a rename that
     * reports a failure may still have succeeded, so the loser must not delete its parts. */
    if (!move(store, head_name(head), head_name(next))) {
        return "other copies have committed first";
    }
    return NULL;
}

static void delete_older_parts(const struct store *store, struct snapshot head)
{
    DIR *directory = open_directory(store, "parts");

    for (struct dirent *entry = readdir(directory); entry; entry = readdir(directory)) {
        const char *text = entry->d_name;
        uint64_t number;

        if (scan_number(&text, &number) && number < head.number) {
            unlinkat(store->fd, format_name("parts/%s", entry->d_name).text, 0);
        }
    }
    closedir(directory);
}

void store_publish(const struct store *store, struct snapshot head)
{
    store_sync_directory(store, "job"); /* No result may appear before its commit is durable. */
    for (size_t rank = 0; rank < head.parts; rank++) {
        struct name results = store_part_name(head, rank, "results");
        struct name output = format_name("output/%010" PRIu64 "-%zu.csv", head.number, rank);

        /* If the file is missing, the part has no results, or they are already published. */
        if (!move(store, results, output) && exists(store, results.text)) {
            errx(1, "cannot publish %s/%s", store->path, output.text);
        }
    }
    store_sync_directory(store, "output");
    delete_older_parts(store, head);
}
