/* Runs code that must fail an assertion, in a process of its own. */
#pragma once

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/cmocka.h"

static inline void assert_aborts(void (*wrong)(void))
{
    pid_t child = fork();
    int status;

    assert_true(child >= 0);
    if (child == 0) {
        signal(SIGABRT, SIG_DFL);
        fclose(stderr);
        wrong();
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT);
}
