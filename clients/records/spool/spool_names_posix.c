#include "clients/records/spool/spool_names_posix.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/macros.h"

static const char OFFICE_PREFIX[] = "~$";
static const char *const SUFFIXES[] = {"~", ".part", ".filepart", ".partial", ".tmp", ".temp",
        ".crdownload", ".download", ".opdownload", ".swp", ".swx", ".uploading", ".inprogress",
        ".incomplete", "._copying_"};

bool spool_names_match(const char *name, const char *include)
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
        if (original != '.' && spool_names_match(changed, include)) {
            return false;
        }
        changed[i] = name[i];
    }
    return true;
}

bool spool_names_is_temporary(const char *name, const char *include)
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
