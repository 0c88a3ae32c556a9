#define _GNU_SOURCE
#include "input.h"

#include <dirent.h>
#include <err.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>

#include "query.h"
#include "util.h"

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

static _Noreturn void reject_line(const struct partition *partition, const char *expected)
{
    errx(1, "%s:%" PRIu64 ": expected %s", partition->path, partition->end.lines, expected);
}

/* Returns the next line without its line break, or NULL at the end of the file. */
static const char *read_line(struct input *input, struct partition *partition)
{
    ssize_t length = getline(&input->line, &input->line_capacity, partition->file);
    const char *line = input->line;

    partition->start = partition->end;
    if (length < 0) {
        if (!feof(partition->file)) {
            err(1, "cannot read %s", partition->path);
        }
        return NULL;
    }
    partition->end.bytes += (uint64_t)length;
    partition->end.lines++;
    if (strlen(line) != (size_t)length) {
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

static void read_row(struct input *input, struct partition *partition)
{
    enum line_kind kind = LINE_IGNORED;

    while (kind == LINE_IGNORED) {
        const char *line = read_line(input, partition);

        if (line == NULL) {
            partition->time = TIME_END;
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
    if (time < partition->time) {
        reject_line(partition, "rows in order of time, but this one is older than the previous");
    }
    partition->time = time;
}

static void seek(struct input *input, struct partition *partition, struct position position)
{
    if (fseeko(partition->file, (off_t)position.bytes, SEEK_SET) != 0) {
        err(1, "cannot seek in %s", partition->path);
    }
    partition->end = position;
    partition->time = 0;
    read_row(input, partition);
}

static void add_partition(struct input *input, const char *directory, const char *name)
{
    struct partition *partition = &input->partitions[input->count++];
    size_t path_size = strlen(directory) + strlen(name) + sizeof("/");
    char block[65536];
    size_t size;

    *partition = (struct partition){
            .path = resize(NULL, path_size, 1),
            .row = resize(NULL, 1, query_info.row_size),
    };
    snprintf(partition->path, path_size, "%s/%s", directory, name);
    partition->file = fopen(partition->path, "r");
    if (partition->file == NULL || fstat(fileno(partition->file), &partition->status) != 0) {
        err(1, "cannot open %s", partition->path);
    }
    __fsetlocking(partition->file, FSETLOCKING_BYCALLER); /* This saves a lock for each line. */
    input->checksum = hash_bytes(input->checksum, name, strlen(name));
    do {
        size = fread(block, 1, sizeof(block), partition->file);
        input->checksum = hash_bytes(input->checksum, block, size);
    } while (size == sizeof(block));
    if (ferror(partition->file)) {
        err(1, "cannot read %s", partition->path);
    }
}

static int is_partition(const struct dirent *entry)
{
    return fnmatch("*.[cC][sS][vV]", entry->d_name, FNM_PERIOD) == 0;
}

void input_open(struct input *input, const char *directory)
{
    struct dirent **entries;
    int count = scandir(directory, &entries, is_partition, alphasort);

    if (count < 0) {
        err(1, "cannot open the input directory %s", directory);
    }
    if (count == 0) {
        errx(1, "the input directory %s contains no .csv files", directory);
    }
    *input = (struct input){
            .partitions = resize(NULL, (size_t)count, sizeof(struct partition)),
            .heap = resize(NULL, (size_t)count, sizeof(struct partition *)),
    };
    for (int i = 0; i < count; i++) {
        add_partition(input, directory, entries[i]->d_name);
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
    free(input->heap);
    free(input->line);
}

void input_require_valid(struct input *input)
{
    for (size_t i = 0; i < input->count; i++) {
        seek(input, &input->partitions[i], (struct position){0});
        while (input->partitions[i].time != TIME_END) {
            read_row(input, &input->partitions[i]);
        }
    }
}

void input_require_unchanged(const struct input *input)
{
    for (size_t i = 0; i < input->heap_size; i++) {
        const struct partition *partition = input->heap[i];
        const struct stat *old = &partition->status;
        struct stat now;

        if (fstat(fileno(partition->file), &now) != 0 || now.st_size != old->st_size ||
                now.st_mtime != old->st_mtime || now.st_mtim.tv_nsec != old->st_mtim.tv_nsec) {
            errx(1, "%s has changed while the job was running", partition->path);
        }
    }
}

static void sift_down(struct input *input, size_t parent)
{
    struct partition **heap = input->heap;
    struct partition *sinking = heap[parent];

    for (size_t child = 2 * parent + 1; child < input->heap_size; child = 2 * parent + 1) {
        if (child + 1 < input->heap_size && heap[child + 1]->time < heap[child]->time) {
            child++;
        }
        if (sinking->time <= heap[child]->time) {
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
        seek(input, &input->partitions[i], input->partitions[i].start);
        input->heap[input->heap_size++] = &input->partitions[i];
    }
    for (size_t i = input->heap_size; i > 0; i--) {
        sift_down(input, i - 1);
    }
}

uint64_t input_time(const struct input *input)
{
    return input->heap_size > 0 ? input->heap[0]->time : TIME_END;
}

const struct row *input_peek(const struct input *input)
{
    return input->heap[0]->row;
}

void input_advance(struct input *input)
{
    read_row(input, input->heap[0]);
    sift_down(input, 0);
}
