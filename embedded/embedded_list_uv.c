/* The list of a process's embedded nodes, and what happens to them at a fork and at the exit. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/list.h"
#include "clients/c/thread_posix.h"
#include "embedded/embedded_uv.h"

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): forks have no context. */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct weft_embedded *list;
static bool has_used_pool; /* A node has given work to libuv's thread pool. */
static bool has_lost_pool; /* That was before a fork, and this is the child. */
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

static void lock_all(void)
{
    (void)pthread_mutex_lock(&list_mutex);
    for (struct weft_embedded *e = list; e != NULL; e = e->next) {
        (void)pthread_mutex_lock(&e->lock);
    }
}

static void unlock_all(void)
{
    for (struct weft_embedded *e = list; e != NULL; e = e->next) {
        (void)pthread_mutex_unlock(&e->lock);
    }
    (void)pthread_mutex_unlock(&list_mutex);
}

static void close_descriptor(uv_handle_t *handle, void *unused)
{
    int fd;

    (void)unused;
    if (uv_fileno(handle, &fd) == 0) {
        (void)close(fd);
    }
}

/* A child that kept the sockets open would block their ports, and hide the parent's death. */
static void abandon_all(void)
{
    for (struct weft_embedded *e = list; e != NULL; e = e->next) {
        if (e->process.has_loop) {
            admin_http_abandon(&e->process.http);
            uv_walk(&e->process.loop, close_descriptor, NULL);
            store_close(&e->process.store);
        }
    }
    (void)pthread_mutex_unlock(&list_mutex);
    list = NULL;
    has_lost_pool = has_used_pool;
}

static void do_nothing(uv_work_t *work)
{
    (void)work;
}

/* libuv's destructor joins the threads of its pool, and crashes in a child, which lacks them. A job
 * makes libuv start new ones. */
static void renew_pool(void)
{
    uv_loop_t loop;
    uv_work_t work;

    if (has_lost_pool && uv_loop_init(&loop) == 0) {
        (void)uv_queue_work(&loop, &work, do_nothing, NULL);
        (void)uv_run(&loop, UV_RUN_DEFAULT);
        (void)uv_loop_close(&loop);
    }
}

static bool needs_pool(const struct conf *conf)
{
    struct addr literal;

    for (size_t i = 0; i < conf->cluster.seed.count; i++) {
        if (!addr_parse_host(bytes_text(conf->cluster.seed.items[i].host), &literal)) {
            return true;
        }
    }
    return conf->node.data_dir[0] != '\0';
}

static int open_port(struct peer_port *port)
{
    int result = 0;

    (void)pthread_mutex_lock(&list_mutex);
    for (struct weft_embedded *e = list; e != NULL && result == 0; e = e->next) {
        if (e->state == EMBEDDED_RUNNING && strcmp(e->conf.node.socket, port->path) == 0) {
            result = embedded_port_open(e, port) ? 1 : -1;
        }
    }
    (void)pthread_mutex_unlock(&list_mutex);
    return result;
}

/* If libweft is from another release, its handles use the local socket, which works as well. */
static void prepare_process(void)
{
    (void)pthread_atfork(lock_all, unlock_all, abandon_all);
    (void)atexit(renew_pool);
    (void)weft_internal_register_port(PEER_PORT_VERSION, open_port);
}

void embedded_list_add(struct weft_embedded *e)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, prepare_process);
    (void)pthread_mutex_lock(&list_mutex);
    LIST_APPEND(weft_embedded, &list, e, next);
    has_used_pool |= needs_pool(&e->conf);
    (void)pthread_mutex_unlock(&list_mutex);
}

void embedded_list_remove(struct weft_embedded *e)
{
    (void)pthread_mutex_lock(&list_mutex);
    LIST_UNLINK(weft_embedded, &list, e, next);
    (void)pthread_mutex_unlock(&list_mutex);
}

/* Halts the nodes' threads, because libuv aborts if it is given work after its own destructor. Also
 * removes the sockets' paths, of which a private one would never be used again. */
__attribute__((destructor)) static void prepare_exit(void)
{
    if (!thread_lock_briefly(&list_mutex)) {
        return;
    }
    for (struct weft_embedded *e = list; e != NULL; e = e->next) {
        e->is_exiting = true;
        if (thread_lock_briefly(&e->lock)) {
            if (e->process.phase == RUNNING) {
                local_uv_remove_path(&e->process.local_uv);
            }
            (void)pthread_mutex_unlock(&e->lock);
        }
    }
    (void)pthread_mutex_unlock(&list_mutex);
}
