#include "clients/c/linger_posix.h"

#include "clients/c/thread_posix.h"

static void *run_linger_thread(void *context)
{
    struct linger *l = context;

    (void)pthread_mutex_lock(&l->mutex);
    while (!l->is_closing) {
        if (!l->is_due) {
            (void)pthread_cond_wait(&l->changed, &l->mutex);
            continue;
        }
        (void)thread_wait(&l->changed, &l->mutex, LINGER_MS);
        if (!l->is_closing) {
            l->is_due = !l->flush(l->owner);
        }
    }
    (void)pthread_mutex_unlock(&l->mutex);
    return NULL;
}

static bool start_linger_thread(struct linger *l)
{
    thread_init_recursive_mutex(&l->mutex);
    thread_init_condition(&l->changed);

    (void)pthread_mutex_lock(&l->mutex); /* the caller will unlock it */
    l->is_running = thread_start(&l->thread, run_linger_thread, l);
    if (!l->is_running) {
        (void)pthread_mutex_unlock(&l->mutex);
        (void)pthread_mutex_destroy(&l->mutex);
        (void)pthread_cond_destroy(&l->changed);
    }
    return l->is_running;
}

bool linger_start(struct linger *l)
{
    if (!l->is_running && start_linger_thread(l)) {
        linger_unlock(l);
    }
    return l->is_running;
}

void linger_schedule(struct linger *l)
{
    l->is_due = true;
    if (l->is_running) {
        (void)pthread_cond_signal(&l->changed);
    } else if (!start_linger_thread(l)) {
        l->is_due = false;
        (void)l->flush(l->owner);
    }
}

void linger_close(struct linger *l)
{
    if (!l->is_running) {
        return;
    }
    (void)pthread_mutex_lock(&l->mutex);
    l->is_closing = true;
    (void)pthread_cond_signal(&l->changed);
    (void)pthread_mutex_unlock(&l->mutex);
    (void)pthread_join(l->thread, NULL);
    (void)pthread_mutex_destroy(&l->mutex);
    (void)pthread_cond_destroy(&l->changed);
    l->is_running = false;
}
