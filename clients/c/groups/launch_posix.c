#include "clients/c/groups/launch_posix.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "clients/c/packer.h"

static void add_word(uint64_t *launch, struct bytes word)
{
    *launch = *launch * 31 + packer_hash(word);
}

static bool add_arguments(uint64_t *launch)
{
    FILE *file = fopen("/proc/self/cmdline", "re");
    char *word = NULL;
    size_t capacity = 0;
    bool is_complete;

    if (file == NULL) {
        return false;
    }
    for (size_t i = 0; getdelim(&word, &capacity, '\0', file) > 0; i++) {
        if (i > 0) {
            add_word(launch, bytes_text(word));
        }
    }
    is_complete = feof(file) != 0;
    free(word);
    (void)fclose(file);
    return is_complete;
}

static void add_words(uint64_t *launch, struct bytes words)
{
    while (words.size > 0) {
        size_t size = strnlen((const char *)words.data, words.size);

        add_word(launch, bytes_of(words.data, size));
        words = bytes_skip(words, MIN(size + 1, words.size));
    }
}

int launch_identify(struct bytes arguments, char text[static LAUNCH_TEXT_BYTES], struct error *err)
{
    const char *job = getenv("WEFT_JOB");
    uint64_t launch = 1;

    if (job != NULL && *job != '\0') {
        add_word(&launch, bytes_text(job));
    } else if (arguments.data != NULL) {
        add_words(&launch, arguments);
    } else if (!add_arguments(&launch)) {
        return error_set(err, ERR_IO,
                "cannot read the program's arguments from /proc/self/cmdline: %s; give all "
                "members of the group the same WEFT_JOB",
                strerror(errno));
    }
    (void)snprintf(text, LAUNCH_TEXT_BYTES, "%" PRIu64, launch);
    return 0;
}
