#include <poll.h>
#include <sys/eventfd.h>

#include "node/embedded/embedded_uv.h"

static void sleep_until_event(struct weft_embedded *e)
{
    struct pollfd fds[] = {{e->wake_fd, POLLIN, 0}, {uv_backend_fd(&e->process.loop), POLLIN, 0}};
    int timeout_ms = uv_backend_timeout(&e->process.loop);
    eventfd_t count;

    (void)pthread_mutex_unlock(&e->lock);
    (void)poll(fds, 2, timeout_ms);
    while (e->is_exiting) {
        (void)poll(NULL, 0, 10);
    }
    if (fds[0].revents != 0) {
        (void)eventfd_read(e->wake_fd, &count);
    }
    (void)pthread_mutex_lock(&e->lock);
}

void embedded_loop_run(struct weft_embedded *e, enum phase phase)
{
    struct process *p = &e->process;

    while (p->phase == phase) {
        if (e->must_stop && !p->is_stopping) {
            process_stop(p);
        }
        (void)uv_run(&p->loop, UV_RUN_NOWAIT);
        process_end_turn(p);
        if (p->phase == RUNNING) {
            shuffle_tcp_flush(&p->shuffle_tcp);
        }
        process_count_turn(p);
        embedded_pass_log(e);
        if (p->phase == phase) {
            sleep_until_event(e);
        }
    }
}
