/* The operations of directory.h on a real file system. */
#pragma once

#include <sys/stat.h>

#include "base/files/directory.h"

/* Returns a directory that works on the open directory `fd`, which the caller still owns. */
struct directory directory_posix(int fd, const char *path);

/* Records errno as the latest failure of `d`, and returns the code of directory.h for it. An
 * adaptor calls this after a system call of its own, so that it can use directory_fail. */
int directory_posix_error(struct directory *d);

struct file_status directory_posix_status(const struct stat *file);
