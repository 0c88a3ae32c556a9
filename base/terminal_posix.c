#include "base/terminal_posix.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

bool terminal_supports_ansi(int fd)
{
    const char *term = getenv("TERM");

    return isatty(fd) != 0 && (term == NULL || strcmp(term, "dumb") != 0);
}

bool terminal_is_canonical(int fd)
{
    struct termios mode;

    return tcgetattr(fd, &mode) == 0 && (mode.c_lflag & ICANON) != 0;
}

const char *terminal_line_prefix(int fd)
{
    int saved_errno = errno;
    bool is_shared =
            terminal_supports_ansi(fd) && terminal_is_canonical(fd) && tcgetpgrp(fd) != getpid();

    errno = saved_errno;
    return is_shared ? "\033[K" : "";
}
