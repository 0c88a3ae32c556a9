#define _GNU_SOURCE
#include "input.h"

#include <dirent.h>
#include <err.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "query.h"
#include "util.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"
#define TAIL_BYTES 256

static _Noreturn void reject_line(const struct partition *partition, const char *expected)
{
    errx(1, "%s:%" PRIu64 ": expected %s", partition->path, partition->end.lines, expected);
}

static _Noreturn void reject_old_row(
        const struct input *input, const struct partition *partition, uint64_t time)
{
    if (time >= input->committed_watermark) {
        reject_line(partition, "rows in order of time, but this one is older than the previous");
    }
    errx(1,
            "%s:%" PRIu64 ": expected rows in order of time, but this one has the time %" PRIu64
            ", and the job has already committed the time %" PRIu64 "; if the row's time is right, "
            "the published results may be incomplete, so correct the file and use a new store",
            partition->path, partition->end.lines, time, input->committed_watermark);
}

static _Noreturn void reject_rewrite(const struct partition *partition)
{
    errx(1,
            "%s has changed in the part that the job has already read; restore the file, or use a "
            "new store",
            partition->path);
}

static void seek(const struct partition *partition, uint64_t bytes)
{
    if (fseeko(partition->file, (off_t)bytes, SEEK_SET) != 0) {
        err(1, "cannot seek in %s", partition->path);
    }
}

/* Reads a line with its line break into input->line. Returns its length, or 0 at the file's end. */
static size_t read_bytes(struct input *input, const struct partition *partition)
{
    ssize_t length = getline(&input->line, &input->line_capacity, partition->file);

    if (length < 0 && !feof(partition->file)) {
        err(1, "cannot read %s", partition->path);
    }
    return length < 0 ? 0 : (size_t)length;
}

/* Returns the next line without its line break, or NULL if there is none. In followed input, a line
 * without a line break is still being written. */
static const char *read_line(struct input *input, struct partition *partition)
{
    size_t length = read_bytes(input, partition);
    const char *line = input->line;

    partition->start = partition->end;
    if (length == 0 || (input->is_followed && line[length - 1] != '\n')) {
        return NULL;
    }
    partition->end.bytes += length;
    partition->end.lines++;
    if (input->is_followed) {
        partition->end.checksum = hash_bytes(partition->end.checksum, line, length);
    }
    if (strlen(line) != length) {
        reject_line(partition, "text in UTF-8, but found a zero byte");
    }
    while (length > 0 && (line[length - 1] == '\n' || line[length - 1] == '\r')) {
        input->line[--length] = '\0';
    }
    if (strchr(line, '\r') != NULL) {
        reject_line(partition, "lines that end in LF or CRLF, but found a CR alone");
    }
    if (partition->start.bytes == 0) {
        scan_text(&line, BYTE_ORDER_MARK);
    }
    return line;
}

static bool is_blank(const char *line)
{
    while (*line == ' ' || *line == '\t') {
        line++;
    }
    return *line == '\0';
}

static uint64_t hash_tail(const struct partition *partition, struct position end)
{
    char tail[TAIL_BYTES];
    size_t size = MIN(sizeof(tail), end.bytes);
    ssize_t result = pread(fileno(partition->file), tail, size, (off_t)(end.bytes - size));

    if (result < 0) {
        err(1, "cannot read %s", partition->path);
    }
    if ((size_t)result < size) {
        reject_rewrite(partition);
    }
    return hash_bytes(0, tail, size);
}

static void on_end_of_file(const struct input *input, struct partition *partition)
{
    if (input->is_followed) {
        partition->is_idle = true;
        partition->tail_checksum = hash_tail(partition, partition->end);
    } else {
        partition->start.time = TIME_END;
    }
}

static void read_row(struct input *input, struct partition *partition)
{
    enum line_kind kind = LINE_IGNORED;

    partition->previous_time = partition->end.time;
    while (kind == LINE_IGNORED) {
        const char *line = read_line(input, partition);

        if (line == NULL) {
            on_end_of_file(input, partition);
            return;
        }
        if (!is_blank(line)) {
            memset(partition->row, 0, query_info.row_size);
            kind = query_parse(line, partition->row);
        }
    }
    if (kind == LINE_INVALID) {
        reject_line(partition, query_info.line_format);
    }
    uint64_t time = query_time(partition->row);

    if (time > TIME_MAX) {
        reject_line(partition, "a time of at most 2^61 milliseconds");
    }
    if (time < partition->end.time) {
        reject_old_row(input, partition, time);
    }
    partition->start.time = time;
    partition->end.time = time;
}

static void read_from(struct input *input, struct partition *partition, struct position position)
{
    seek(partition, position.bytes);
    partition->end = position;
    partition->is_idle = false;
    read_row(input, partition);
}

static void add_partition(struct input *input, const char *name)
{
    struct partition *partition = &input->partitions[input->count++];
    size_t path_size = strlen(input->directory) + strlen(name) + sizeof("/");

    *partition = (struct partition){
            .path = resize(NULL, path_size, 1),
            .row = resize(NULL, 1, query_info.row_size),
    };
    snprintf(partition->path, path_size, "%s/%s", input->directory, name);
    partition->file = fopen(partition->path, "r");
    if (partition->file == NULL || fstat(fileno(partition->file), &partition->status) != 0) {
        err(1, "cannot open %s", partition->path);
    }
    __fsetlocking(partition->file, FSETLOCKING_BYCALLER); /* This saves a lock for each line. */
}

static uint64_t hash_file(uint64_t seed, const struct partition *partition, const char *name)
{
    uint64_t hash = hash_bytes(seed, name, strlen(name));
    char block[65536];
    size_t size;

    do {
        size = fread(block, 1, sizeof(block), partition->file);
        hash = hash_bytes(hash, block, size);
    } while (size == sizeof(block));
    if (ferror(partition->file)) {
        err(1, "cannot read %s", partition->path);
    }
    return hash;
}

static bool matches(const char *pattern, const char *name)
{
    return fnmatch(pattern, name, FNM_PERIOD | FNM_CASEFOLD) == 0;
}

static bool is_rotated(const char *name)
{
    if (!matches("*.csv.[0-9]*", name)) {
        return false;
    }
    const char *suffix = strrchr(name, '.') + 1;

    return suffix[strspn(suffix, "0123456789-_")] == '\0';
}

/* The end of a name tells whether a file may contain rows, as 1.csv.xz and the rotated 1.csv.2 do.
 * Other files, such as 1.csv.md5, are ignored. */
static int looks_like_input(const struct dirent *entry)
{
    static const char *const patterns[] = {"*.csv", "*.tsv", "*.7z", "*.br", "*.bz", "*.bz2",
            "*.bzip2", "*.deflate", "*.gz", "*.gzip", "*.lz", "*.lz4", "*.lzma", "*.lzo", "*.rar",
            "*.snappy", "*.sz", "*.tar", "*.tbz2", "*.tgz", "*.txz", "*.xz", "*.z", "*.zip",
            "*.zst", "*.zstd"};

    for (size_t i = 0; i < sizeof(patterns) / sizeof(*patterns); i++) {
        if (matches(patterns[i], entry->d_name)) {
            return true;
        }
    }
    return is_rotated(entry->d_name);
}

/* Returns the number of partitions. The caller frees each entry, and the array. */
static size_t list_partitions(const char *directory, struct dirent ***entries)
{
    int count = scandir(directory, entries, looks_like_input, alphasort);

    if (count < 0) {
        err(1, "cannot open the input directory %s", directory);
    }
    if (count == 0) {
        errx(1, "the input directory %s contains no .csv files", directory);
    }
    for (int i = 0; i < count; i++) {
        const char *name = (*entries)[i]->d_name;

        if (!matches("*.csv", name)) {
            errx(1,
                    "%s/%s looks like input, but only .csv files are read; convert it, or move it "
                    "away",
                    directory, name);
        }
    }
    return (size_t)count;
}

void input_open(struct input *input, const char *directory, bool is_followed)
{
    struct dirent **entries;
    size_t count = list_partitions(directory, &entries);

    *input = (struct input){
            .directory = directory,
            .is_followed = is_followed,
            .partitions = resize(NULL, count, sizeof(struct partition)),
            .checked_row = resize(NULL, 1, query_info.row_size),
            .heap = resize(NULL, count, sizeof(struct partition *)),
    };
    for (size_t i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;

        add_partition(input, name);
        input->names_checksum = hash_bytes(input->names_checksum, name, strlen(name));
        if (!is_followed) {
            input->seal = hash_file(input->seal, &input->partitions[i], name);
        }
        free(entries[i]);
    }
    free(entries);
}

void input_close(struct input *input)
{
    for (size_t i = 0; i < input->count; i++) {
        fclose(input->partitions[i].file);
        free(input->partitions[i].path);
        free(input->partitions[i].row);
    }
    free(input->partitions);
    free(input->checked_row);
    free(input->heap);
    free(input->line);
}

void input_require_valid(struct input *input)
{
    for (size_t i = 0; i < input->count; i++) {
        read_from(input, &input->partitions[i], (struct position){0});
        while (input->partitions[i].start.time != TIME_END) {
            read_row(input, &input->partitions[i]);
        }
    }
}

void input_require_same_past(struct input *input)
{
    for (size_t i = 0; i < input->count; i++) {
        const struct partition *partition = &input->partitions[i];
        uint64_t checksum = 0;

        seek(partition, 0);
        for (uint64_t line = 0; line < partition->start.lines; line++) {
            size_t length = read_bytes(input, partition);

            checksum = hash_bytes(checksum, input->line, length);
        }
        if (checksum != partition->start.checksum) {
            reject_rewrite(partition);
        }
    }
}

static void require_same_file(const struct input *input, const struct partition *partition)
{
    const struct stat *old = &partition->status;
    struct stat now;

    if (stat(partition->path, &now) != 0 || now.st_ino != old->st_ino) {
        errx(1, "%s was replaced or removed while the job was running", partition->path);
    }
    if (!input->is_followed && (now.st_size != old->st_size || now.st_mtime != old->st_mtime ||
                                       now.st_mtim.tv_nsec != old->st_mtim.tv_nsec)) {
        errx(1, "%s has changed while the job was running", partition->path);
    }
}

void input_require_unchanged(const struct input *input)
{
    struct dirent **entries;
    size_t count = list_partitions(input->directory, &entries);

    for (size_t i = 0; i < input->count; i++) {
        require_same_file(input, &input->partitions[i]);
    }
    for (size_t i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;

        if (i == input->count || strcmp(name, strrchr(input->partitions[i].path, '/') + 1) != 0) {
            errx(1, "%s/%s is new, but a job's files are fixed when it begins; move the file away",
                    input->directory, name);
        }
        free(entries[i]);
    }
    free(entries);
}

static void set_checked(struct partition *partition, struct position position)
{
    partition->checked = position;
    partition->checked_tail_checksum = hash_tail(partition, position);
}

/* Stops at the file's present size, so that a fast writer cannot keep the check running. */
static void check_new_lines(struct input *input, struct partition *partition)
{
    struct partition scout = {
            .path = partition->path,
            .file = partition->file,
            .row = input->checked_row,
            .end = partition->checked,
    };
    struct stat status;

    if (hash_tail(partition, partition->checked) != partition->checked_tail_checksum) {
        reject_rewrite(partition);
    }
    if (fstat(fileno(partition->file), &status) != 0) {
        err(1, "cannot read %s", partition->path);
    }
    seek(&scout, scout.end.bytes);
    while (scout.end.bytes < (uint64_t)status.st_size) {
        read_row(input, &scout);
        if (scout.is_idle) {
            break;
        }
        partition->last_row_bytes = scout.end.bytes;
    }
    set_checked(partition, scout.end);
    seek(partition, partition->end.bytes);
}

void input_check_ahead(struct input *input)
{
    if (!input->is_followed) {
        return;
    }
    for (size_t i = 0; i < input->heap_size; i++) {
        check_new_lines(input, input->heap[i]);
    }
}

struct position input_saved_position(const struct input *input, size_t index, uint64_t watermark)
{
    const struct partition *partition = &input->partitions[index];
    struct position position = partition->start;

    /* The unsent row may yet be corrected, to any time that the job has not passed. */
    if (input->is_followed) {
        position.time = MAX(partition->previous_time, watermark);
    }
    return position;
}

static void sift_down(struct input *input, size_t parent)
{
    struct partition **heap = input->heap;
    struct partition *sinking = heap[parent];

    for (size_t child = 2 * parent + 1; child < input->heap_size; child = 2 * parent + 1) {
        if (child + 1 < input->heap_size && heap[child + 1]->start.time < heap[child]->start.time) {
            child++;
        }
        if (sinking->start.time <= heap[child]->start.time) {
            break;
        }
        heap[parent] = heap[child];
        parent = child;
    }
    heap[parent] = sinking;
}

void input_assign(struct input *input, size_t rank, size_t copies)
{
    input->heap_size = 0;
    for (size_t i = rank; i < input->count; i += copies) {
        struct partition *partition = &input->partitions[i];

        if (input->is_followed && partition->checked.bytes <= partition->start.bytes) {
            set_checked(partition, partition->start);
        }
        read_from(input, partition, partition->start);
        input->heap[input->heap_size++] = partition;
    }
    for (size_t i = input->heap_size; i > 0; i--) {
        sift_down(input, i - 1);
    }
}

uint64_t input_time(const struct input *input)
{
    return input->heap_size > 0 ? input->heap[0]->start.time : TIME_END;
}

const struct row *input_peek(struct input *input)
{
    while (input_time(input) != TIME_END) {
        struct partition *oldest = input->heap[0];

        if (!oldest->is_idle) {
            return oldest->row;
        }
        /* A file that was truncated and written again must not be read on from the old position. */
        if (hash_tail(oldest, oldest->end) != oldest->tail_checksum) {
            reject_rewrite(oldest);
        }
        read_from(input, oldest, oldest->end);
        if (oldest->is_idle) {
            return NULL;
        }
        sift_down(input, 0);
    }
    return NULL;
}

void input_advance(struct input *input)
{
    read_row(input, input->heap[0]);
    sift_down(input, 0);
}

bool input_is_last_row(struct input *input)
{
    struct partition *oldest = input->heap[0];

    if (oldest->end.bytes >= oldest->last_row_bytes) {
        check_new_lines(input, oldest);
    }
    return oldest->end.bytes >= oldest->last_row_bytes;
}

const char *input_awaited_path(const struct input *input)
{
    return input->heap_size > 0 && input->heap[0]->is_idle ? input->heap[0]->path : NULL;
}
