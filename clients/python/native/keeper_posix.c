#include "clients/python/native/keeper_posix.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/files/descriptor_posix.h"
#include "base/list.h"
#include "clients/c/thread_posix.h"
#include "embedded/weft_embedded.h"

enum {
    PACKET_BYTES = 16 << 10, /* _keeper.py has the same limit. */
    /* A stop takes milliseconds, unless another member does not answer. */
    EXIT_WAIT_MS = 1000,
};

struct keeper {
    struct keeper *next;
    int control_fd;
    int log_fd;
    /* These lists end with NULL, and are freed after the start. The first two may be empty, and
     * have at most one text. */
    char **file;
    char **key;
    char **settings;
    char **environment;
};

/* --- the exit --- */

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): the exit has no context. */
static pthread_mutex_t list_mutex;
static pthread_cond_t list_changed;
static struct keeper *list; /* The keepers for which the exit waits. */
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

/* A forked child has none of its parent's keepers. */
static void clear_list(void)
{
    (void)pthread_mutex_init(&list_mutex, NULL);
    thread_init_condition(&list_changed);
    list = NULL;
}

__attribute__((constructor)) static void prepare_list(void)
{
    clear_list();
    (void)pthread_atfork(NULL, NULL, clear_list);
}

static void add_to_list(struct keeper *k)
{
    (void)pthread_mutex_lock(&list_mutex);
    LIST_APPEND(keeper, &list, k, next);
    (void)pthread_mutex_unlock(&list_mutex);
}

static void remove_from_list(struct keeper *k)
{
    (void)pthread_mutex_lock(&list_mutex);
    LIST_UNLINK(keeper, &list, k, next);
    (void)pthread_cond_broadcast(&list_changed);
    (void)pthread_mutex_unlock(&list_mutex);
}

/* With this priority, the destructors of peers and sources have already sent their last data. */
__attribute__((destructor(102))) static void stop_all(void)
{
    const struct timespec until = thread_deadline(EXIT_WAIT_MS);

    (void)pthread_mutex_lock(&list_mutex);
    for (const struct keeper *k = list; k != NULL; k = k->next) {
        (void)shutdown(k->log_fd, SHUT_WR); /* Nobody reads the log any more. */
        (void)shutdown(k->control_fd, SHUT_RD);
    }
    while (list != NULL && pthread_cond_timedwait(&list_changed, &list_mutex, &until) == 0) {
    }
    (void)pthread_mutex_unlock(&list_mutex);
}

/* --- the arguments --- */

static void free_texts(char ***texts)
{
    for (char **text = *texts; text != NULL && *text != NULL; text++) {
        explicit_bzero(*text, strlen(*text));
        free(*text);
    }
    free(*texts);
    *texts = NULL;
}

/* Copies a tuple of bytes to the list `*result`, which the caller must free even after a failure.
 * This is a converter of PyArg_ParseTuple. */
static int copy_texts(PyObject *tuple, void *result)
{
    Py_ssize_t count = PyTuple_Size(tuple);
    char **texts;

    if (count < 0) {
        return 0;
    }
    texts = calloc((size_t)count + 1, sizeof(*texts));
    *(char ***)result = texts;
    if (texts == NULL) {
        return PyErr_NoMemory() != NULL;
    }
    for (Py_ssize_t i = 0; i < count; i++) {
        const char *text;

        if (!PyArg_Parse(PyTuple_GetItem(tuple, i), "y", &text)) {
            return 0;
        }
        texts[i] = strdup(text);
        if (texts[i] == NULL) {
            return PyErr_NoMemory() != NULL;
        }
    }
    return 1;
}

static void free_arguments(struct keeper *k)
{
    free_texts(&k->file);
    free_texts(&k->key);
    free_texts(&k->settings);
    free_texts(&k->environment);
}

/* --- the thread --- */

/* Waits while the socket is full. The packet is dropped if Python has closed the socket. */
__attribute__((format(printf, 2, 3))) static void send_packet(int fd, const char *format, ...)
{
    char packet[PACKET_BYTES];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(packet, sizeof(packet), format, arguments);
    va_end(arguments);
    while (send(fd, packet, strlen(packet), MSG_NOSIGNAL) < 0 && errno == EINTR) {
    }
}

static void pass_log(void *keeper, enum weft_log_level level, const char *message)
{
    const struct keeper *k = keeper;

    send_packet(k->log_fd, "%d %s", (int)level, message);
}

static void send_condition(const struct keeper *k, const struct weft_embedded *node)
{
    const char *error = weft_embedded_error(node);

    if (error == NULL) {
        send_packet(k->control_fd, "0 ");
    } else {
        send_packet(k->control_fd, "%d %s", errno, error);
    }
}

/* Returns true if Python has sent "stop", and false at the end of the input. */
static bool answer_questions(const struct keeper *k, const struct weft_embedded *node)
{
    for (;;) {
        char request;
        ssize_t size = recv(k->control_fd, &request, 1, 0);

        if (size > 0 && request == '?') {
            send_condition(k, node);
        } else if (size >= 0 || errno != EINTR) {
            return size > 0;
        }
    }
}

static void serve(struct keeper *k, struct weft_embedded *node)
{
    add_to_list(k);
    send_packet(k->control_fd, "0 %" PRIu64 " %s %s %s", weft_embedded_id(node),
            weft_embedded_gossip_address(node), weft_embedded_shuffle_address(node),
            weft_embedded_path(node));
    if (answer_questions(k, node)) {
        remove_from_list(k); /* If Ctrl-C ends Python's wait, the exit must not wait again. */
        weft_embedded_stop(node);
    } else {
        weft_embedded_stop_now(node);
        remove_from_list(k);
    }
}

static void free_keeper(struct keeper *k)
{
    /* A forked child may have copies of the sockets, so closing them would not end their input. */
    (void)shutdown(k->log_fd, SHUT_RDWR);
    (void)shutdown(k->control_fd, SHUT_RDWR);
    descriptor_close(&k->log_fd);
    descriptor_close(&k->control_fd);
    free_arguments(k);
    free(k);
}

static void *run_thread(void *keeper)
{
    struct keeper *k = keeper;
    struct weft_embedded *node = weft_embedded_start_from(&(struct weft_embedded_options){
            .file = k->file[0],
            .settings = (const char *const *)k->settings,
            .environment = k->environment,
            .key = k->key[0],
            .log = pass_log,
            .log_context = k,
    });

    free_arguments(k);
    if (weft_embedded_error(node) == NULL) {
        serve(k, node);
    } else {
        send_condition(k, node);
        weft_embedded_stop(node);
    }
    free_keeper(k);
    return NULL;
}

PyObject *keeper_start(PyObject *Py_UNUSED(module), PyObject *arguments)
{
    struct keeper *k = malloc(sizeof(*k));
    int control_fd;
    int log_fd;
    pthread_t thread;

    if (k == NULL) {
        return PyErr_NoMemory();
    }
    *k = (struct keeper){.control_fd = -1, .log_fd = -1};
    if (!PyArg_ParseTuple(arguments, "O&O&O&O&ii", copy_texts, &k->file, copy_texts, &k->key,
                copy_texts, &k->settings, copy_texts, &k->environment, &control_fd, &log_fd)) {
        free_keeper(k);
        return NULL;
    }
    k->control_fd = fcntl(control_fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    k->log_fd = fcntl(log_fd, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    if (k->control_fd < 0 || k->log_fd < 0 || !thread_start(&thread, run_thread, k)) {
        free_keeper(k);
        Py_RETURN_FALSE;
    }
    (void)pthread_detach(thread);
    Py_RETURN_TRUE;
}
