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
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "recovery.h"
#include "snapshots.h"

#ifndef ROUND_LINES
#define ROUND_LINES 100000 /* Each peer reads this many lines between two snapshots. */
#endif

static const char *input_name;
static FILE *input;
static struct position position;

/* Rows are read again after a rollback, so the input must be a file that does not change. */
static void check_input(void)
{
    struct stat file;
    char text[128];

    if (fstat(fileno(input), &file) != 0 || !S_ISREG(file.st_mode)) {
        errx(1, "%s is not a regular file", input_name);
    }
    snprintf(text, sizeof(text), "%jd bytes, modified at %jd.%09ld", (intmax_t)file.st_size,
            (intmax_t)file.st_mtim.tv_sec, file.st_mtim.tv_nsec);
    snapshots_claim("input", text);
}

static void reject_line(const char *reason)
{
    errx(1, "%s, line %" PRIu64 ": %s", input_name, position.lines, reason);
}

/* Returns the next line without its ending or a byte-order mark. At the end, the line is empty. */
static const char *read_line(void)
{
    static char line[BATCH_BYTES];
    size_t size = 0;
    int c;

    position.lines++;
    while ((c = getc_unlocked(input)) != EOF && c != '\n') {
        if (c == '\0' || (size > 0 && line[size - 1] == '\r')) {
            reject_line("the file must be in UTF-8, and its lines must end with a line feed");
        }
        if (size == sizeof(line) - 1) {
            reject_line("the line is too long");
        }
        line[size++] = (char)c;
    }
    if (ferror_unlocked(input)) {
        err(1, "cannot read %s", input_name);
    }
    position.offset += size + (c != EOF);
    if (size > 0 && line[size - 1] == '\r') {
        size--;
    }
    line[size] = '\0';
    return strncmp(line, "\xef\xbb\xbf", 3) == 0 ? line + 3 : line;
}

/* This function and the next two return false if a new epoch has begun. */
static bool send_rows(void)
{
    for (int i = 0; i < ROUND_LINES && !feof_unlocked(input); i++) {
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
    check_input();
    return true;
}

/* Returns to the latest snapshot that every peer has. */
static bool roll_back(void)
{
    struct agreement all;

    if (!recovery_align(snapshots_newest(), ROLLBACK, &all)) {
        return false;
    }
    position = snapshots_restore(all.lowest_snapshot);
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
        position.snapshot++;
        if (!send_rows() ||
                !recovery_align(position.snapshot, feof(input) ? 0 : MORE_INPUT, &all)) {
            return false;
        }
        snapshots_save(position);
        warnx("saved snapshot %" PRIu64 " at byte %" PRIu64, position.snapshot, position.offset);
    } while (all.flags == MORE_INPUT);

    /* No peer exits before all have their results, because it might be needed for a rollback. */
    snapshots_write_result();
    return recovery_align(position.snapshot, 0, &all);
}

int main(int argc, char **argv)
{
    char *end = NULL;
    size_t peer_count = argc == 4 ? strtoul(argv[1], &end, 10) : 0;

    if (peer_count < 1 || peer_count > PEERS_MAX || *end != '\0') {
        errx(2, "usage: groupby PEERS INPUT DIRECTORY, with 1 to %d peers", PEERS_MAX);
    }
    input_name = argv[2];
    input = fopen(input_name, "r");
    if (input == NULL) {
        err(1, "cannot open %s", input_name);
    }
    snapshots_open(argv[3]);
    check_input();
    recovery_open(peer_count);
    while (!run_epoch()) {
    }
    recovery_close();
    return EXIT_SUCCESS;
}
