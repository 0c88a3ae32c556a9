/* A streaming GROUP BY whose totals are exact although its peers crash. docs/learn/groupby.md
 * explains it.
 *
 *     groupby PEERS INPUT DIRECTORY
 *
 * Each peer reads its own file, and writes the totals of the keys that it owns to DIRECTORY/result.
 * After a crash, start it again with the same arguments, beside a node with the same id. */
#define _GNU_SOURCE

#include <err.h>
#include <inttypes.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "hash.h"
#include "recovery.h"
#include "snapshots.h"

#ifndef ROUND_LINES
#define ROUND_LINES 100000 /* Each peer reads at least this many lines in a round. */
#endif

enum {
    SNAPSHOT_BYTES_PER_LINE = 4 /* Rounds grow so that snapshots cost about this much. */
};

static const char *input_name;
static FILE *input;
static struct stat input_at_start;
static uint64_t input_checksum;
static uint64_t program_checksum;
static struct position position;

/* --- the input --- */

static uint64_t checksum_of(const char *path)
{
    static char block[64 << 10];
    FILE *file = fopen(path, "r");
    uint64_t checksum = 0;

    if (file == NULL) {
        err(1, "cannot open %s", path);
    }
    while (!feof(file) && !ferror(file)) {
        checksum = hash_bytes(checksum, block, fread(block, 1, sizeof(block), file));
    }
    if (ferror(file) || fclose(file) != 0) {
        err(1, "cannot read %s", path);
    }
    return checksum;
}

/* Rows are read again after a rollback, so the input must be a file that does not change. */
static void open_input(const char *name)
{
    static char buffer[64 << 10];

    input_name = name;
    input = fopen(name, "r");
    if (input == NULL || setvbuf(input, buffer, _IOFBF, sizeof(buffer)) != 0) {
        err(1, "cannot open %s", name);
    }
    if (fstat(fileno(input), &input_at_start) != 0 || !S_ISREG(input_at_start.st_mode)) {
        errx(1, "%s is not a regular file", name);
    }
    __fsetlocking(input, FSETLOCKING_BYCALLER); /* Otherwise, getline takes a lock for each row. */
    input_checksum = checksum_of(name);
}

static void require_unchanged_input(void)
{
    struct stat now;

    if (fstat(fileno(input), &now) != 0 || now.st_size != input_at_start.st_size ||
            now.st_mtim.tv_sec != input_at_start.st_mtim.tv_sec ||
            now.st_mtim.tv_nsec != input_at_start.st_mtim.tv_nsec) {
        errx(1, "the input %s has changed while the job was running", input_name);
    }
}

/* This job can never finish. Without its snapshots, the directory accepts a corrected file. */
static void reject_line(const char *reason)
{
    snapshots_delete_after(0);
    errx(1, "%s, line %" PRIu64 ": %s", input_name, position.lines, reason);
}

/* Returns the next line without its ending or a byte-order mark. At the end, the line is empty. */
static const char *read_line(void)
{
    static char *line;
    static size_t capacity;
    ssize_t size = getline(&line, &capacity, input);

    if (ferror_unlocked(input) || (size < 0 && !feof(input))) {
        err(1, "cannot read %s", input_name);
    }
    if (size <= 0) {
        return "";
    }
    position.lines++;
    position.offset += (uint64_t)size;
    while (size > 0 && (line[size - 1] == '\n' || line[size - 1] == '\r')) {
        size--;
    }
    if (strchrnul(line, '\r') < line + size) {
        reject_line("the file must be in UTF-8, and its lines must end with a line feed");
    }
    if (size >= ROW_BYTES) {
        reject_line("the line is too long");
    }
    line[size] = '\0';
    return size >= 3 && memcmp(line, "\xef\xbb\xbf", 3) == 0 ? line + 3 : line;
}

/* --- the job, whose functions return false if a new epoch has begun --- */

static bool send_rows(void)
{
    uint64_t lines = MAX(ROUND_LINES, position.largest_snapshot_bytes / SNAPSHOT_BYTES_PER_LINE);

    for (uint64_t i = 0; i < lines && !feof_unlocked(input); i++) {
        const char *row = read_line();
        const char *error;
        struct key key;

        if (row[0] == '\0') {
            continue;
        }
        error = query_find_key(row, &key);
        if (error != NULL && strcmp(error, QUERY_SKIP) == 0) {
            continue;
        }
        if (error != NULL) {
            reject_line(error);
        }
        if (!recovery_send(row, key)) {
            return false;
        }
    }
    require_unchanged_input();
    return true;
}

/* Returns to the latest snapshot that every peer has, provided that all run the same job. */
static bool roll_back(void)
{
    struct agreement snapshots;
    struct agreement programs;
    struct agreement inputs;

    if (!recovery_align(snapshots_newest(), ROLLBACK, &snapshots) ||
            !recovery_align(program_checksum, MORE_INPUT, &programs) ||
            !recovery_align(input_checksum, MORE_INPUT, &inputs)) {
        return false;
    }
    if (programs.lowest != programs.highest) {
        recovery_close();
        errx(1, "the peers may have different queries; copy one executable to all of them");
    }
    if (snapshots.lowest == 0 && snapshots_newest() > 0) {
        warnx("discarding all snapshots, because the peer on node %" PRIu64 " has none; "
              "its directory may be new or mistyped, or it may have rejected a row",
                snapshots.lowest_node);
    }
    position = snapshots_restore(snapshots.lowest, inputs.checksum);
    if (fseeko(input, (off_t)position.offset, SEEK_SET) != 0) {
        err(1, "cannot seek in %s", input_name);
    }
    warnx("continuing from snapshot %" PRIu64, position.snapshot);
    return true;
}

static bool run_epoch(void)
{
    struct agreement all;

    if (!roll_back()) {
        return false;
    }
    do {
        uint64_t bytes = snapshots_size(position.snapshot);

        if (!send_rows() || !recovery_align(bytes, feof(input) ? 0 : MORE_INPUT, &all)) {
            return false;
        }
        position.snapshot++;
        position.largest_snapshot_bytes = all.highest;
        snapshots_save(position);
        warnx("saved snapshot %" PRIu64 " at byte %" PRIu64, position.snapshot, position.offset);
    } while (all.flags == MORE_INPUT);

    /* No peer exits before all have their results, because it might be needed for a rollback. */
    snapshots_write_result();
    return recovery_align(0, 0, &all);
}

int main(int argc, char **argv)
{
    char *end = NULL;
    size_t peer_count = argc == 4 ? strtoul(argv[1], &end, 10) : 0;

    if (peer_count < 1 || peer_count > PEERS_MAX || *end != '\0') {
        errx(2, "usage: groupby PEERS INPUT DIRECTORY, with 1 to %d peers", PEERS_MAX);
    }
    open_input(argv[2]);
    program_checksum = checksum_of("/proc/self/exe"); /* This changes whenever the query does. */
    snapshots_open(argv[3]);
    snapshots_claim("code", program_checksum);
    snapshots_claim("input", input_checksum);
    recovery_open(peer_count);
    while (!run_epoch()) {
    }
    recovery_close();
    return EXIT_SUCCESS;
}
