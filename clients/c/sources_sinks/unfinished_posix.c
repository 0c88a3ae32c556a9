#include "clients/c/sources_sinks/unfinished_posix.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "base/list.h"
#include "clients/c/thread_posix.h"
#include "clients/c/weft.h"

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): the exit has no context. */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct unfinished *list;
static atomic_bool has_loss;
static struct error loss;
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

/* A forked child is not responsible for its parent's sources. */
static void clear_in_child(void)
{
    (void)pthread_mutex_init(&list_mutex, NULL);
    list = NULL;
    has_loss = false;
}

static void watch_forks(void)
{
    (void)pthread_atfork(NULL, NULL, clear_in_child);
}

void unfinished_add(struct unfinished *u, void (*await_at_exit)(void *source), void *source)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, watch_forks);
    (void)pthread_mutex_lock(&list_mutex);
    *u = (struct unfinished){list, await_at_exit, source};
    list = u;
    (void)pthread_mutex_unlock(&list_mutex);
}

void unfinished_remove(struct unfinished *u)
{
    if (u->await_at_exit != NULL) {
        (void)pthread_mutex_lock(&list_mutex);
        LIST_UNLINK(unfinished, &list, u, next);
        (void)pthread_mutex_unlock(&list_mutex);
    }
}

void unfinished_note_loss(const char *stage, const char *cause)
{
    if (!atomic_exchange(&has_loss, true)) {
        (void)error_set(&loss, 0,
                "a source of stage %s was never finished, and its last records may be lost: %s",
                stage, cause);
    }
}

int weft_sources_await(void)
{
    if (thread_lock_briefly(&list_mutex)) {
        for (const struct unfinished *u = list; u != NULL; u = u->next) {
            u->await_at_exit(u->source);
        }
        (void)pthread_mutex_unlock(&list_mutex);
    }
    if (!has_loss) {
        return WEFT_OK;
    }
    (void)fprintf(stderr, "weft: %s; call weft_source_finish, or close() in Python\n", loss.text);
    return WEFT_ERROR;
}

/* A destructor runs after the program's own exit functions, which may still finish a source. */
__attribute__((destructor)) static void await_all_at_exit(void)
{
    if (weft_sources_await() != WEFT_OK) {
        (void)fflush(NULL);
        _exit(1);
    }
}
