/* Run a Weft node inside a C or C++ program.
 *
 * An embedded node is the node of `weft run`, started by a call. Use it with the functions of
 * weft.h, to which you pass its path:
 *
 *     struct weft_embedded *node = weft_embedded_start("weft.ini", NULL);
 *
 *     if (weft_embedded_error(node) != NULL) {
 *         fprintf(stderr, "%s\n", weft_embedded_error(node));
 *     } else {
 *         struct weft_peers *peers = weft_peers_open(weft_embedded_path(node), "orders");
 *         ...
 *         weft_peers_close(peers);
 *     }
 *     weft_embedded_stop(node);
 *
 * Link with `pkg-config --libs weft-embedded`. docs/reference/embedded.md says when to choose an
 * embedded node, and how it differs from a separate one.
 *
 * Any thread may call these functions, and a process may run several nodes. A node changes no
 * signal handler and no limit of the process. A failed assertion or allocation in the node ends
 * the program. A forked child cannot use its parent's nodes, and holds none of their sockets. */
#ifndef WEFT_EMBEDDED_H
#define WEFT_EMBEDDED_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

struct weft_embedded;

enum weft_log_level {
    WEFT_LOG_DEBUG,
    WEFT_LOG_INFO,
    WEFT_LOG_WARN,
    WEFT_LOG_ERROR
};

/* Receives one message of the node's log, without a time or a line feed. It is called on a thread
 * of its own, from the start until weft_embedded_stop returns, and must not call Weft. While it
 * blocks, the node keeps running, and drops and counts the messages beyond 1,024. The start and the
 * stop wait for it, so it must not need a lock that their caller holds. */
typedef void weft_log_function(void *context, enum weft_log_level level, const char *message);

/* Starts a node, and returns once its sockets are open. That normally takes a millisecond, but
 * the call waits up to ten seconds for a missing bind address, and five for the names of seeds. The
 * node then joins its cluster in the background. It logs to standard error.
 *
 * The settings come from the INI file, from the WEFT_ variables of the environment, and from
 * `settings`, each of which overrides the sources before it. If `file` is NULL, the file is the one
 * that $WEFT_CONFIG names, if any. `settings` is NULL, or an array of strings like
 * "gossip.bind=127.0.0.1:0" that ends with NULL. By default, the node has a unique name, a private
 * socket and no console. It ignores $WEFT_NODE_SOCKET, which names the socket of another node.
 *
 * Check the result with weft_embedded_error, and stop it even if it has failed. It is NULL only if
 * there is no memory, and every function accepts that NULL. */
struct weft_embedded *weft_embedded_start(const char *file, const char *const *settings);

/* Works like weft_embedded_start, but passes the log to a function, unless that is NULL. */
struct weft_embedded *weft_embedded_start_with(
        const char *file, const char *const *settings, weft_log_function *log, void *context);

/* Every field may be NULL, and is needed only during the start. */
struct weft_embedded_options {
    const char *file;
    const char *const *settings;
    /* Strings like "WEFT_NODE_ID=1", and then NULL, which the node reads instead of the process's
     * environment. A test should pass an empty list, so that it cannot join a live cluster. */
    char *const *environment;
    /* The cluster key, in the form of a key file's text. It takes the place of security.key_file,
     * and reaches no log or error. */
    const char *key;
    weft_log_function *log;
    void *log_context;
};

/* Works like weft_embedded_start_with, and has further options. */
struct weft_embedded *weft_embedded_start_from(const struct weft_embedded_options *options);

/* Returns NULL while the node runs. Otherwise returns why it has not started or has stopped, with
 * one line for each mistake in the settings, and sets errno to the kind of the error:
 *
 *     EINVAL       A setting is invalid, or the settings file or the key file cannot be used.
 *     EADDRINUSE   Another program or node uses one of the ports.
 *     ENOMEM       The process lacks memory, threads or descriptors.
 *     ESHUTDOWN    The node has left its cluster, for example because of `weft leave`.
 *     EIO          The node has failed for another reason.
 *
 * The text is valid until weft_embedded_stop. */
const char *weft_embedded_error(const struct weft_embedded *node);

/* These return the path of the node's local socket, its id, and the addresses that it advertised at
 * its start, such as "10.0.0.5:7741". The gossip address can be the seed of other nodes. If the
 * node has not started, the results are "" and 0. The texts are valid until weft_embedded_stop. */
const char *weft_embedded_path(const struct weft_embedded *node);
uint64_t weft_embedded_id(const struct weft_embedded *node);
const char *weft_embedded_gossip_address(const struct weft_embedded *node);
const char *weft_embedded_shuffle_address(const struct weft_embedded *node);

/* Returns how many handles of peers this process has open on the node. A stop waits for them, so an
 * event loop that serves any of them must stop the node on another thread. */
size_t weft_embedded_count_peers(const struct weft_embedded *node);

/* Makes the node leave its cluster, as SIGTERM does with `weft run`, and frees it. This waits for
 * at most node.stop_timeout and one second, and is quick if all handles have been closed. A handle
 * that is still open fails as it does when a separate node stops, and must still be closed. If a
 * signal handler has interrupted a call of a peer or a group, this function does not wait, and
 * frees nothing. In a forked child, it does nothing. */
void weft_embedded_stop(struct weft_embedded *node);

/* Works like weft_embedded_stop, but does not wait for the handles that are still open, in any
 * process. The cluster sees them end as if their programs had exited. */
void weft_embedded_stop_now(struct weft_embedded *node);

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif
#endif
