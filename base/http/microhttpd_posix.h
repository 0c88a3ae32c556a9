/* Lazy loading of libmicrohttpd. The library pulls in GnuTLS, which costs a process 5 ms of CPU
 * time and 2.5 MiB of memory. A node therefore loads it at its first HTTP request, and most
 * commands never do. The static executable has the library built in, without GnuTLS. */
#pragma once

#include <microhttpd.h>

#include "base/error.h"

/* The functions that Weft calls, without the prefix MHD_. */
#define MICROHTTPD_FUNCTIONS(X)                                                                    \
    X(add_connection)                                                                              \
    X(add_response_header)                                                                         \
    X(create_response_from_buffer)                                                                 \
    X(create_response_from_callback)                                                               \
    X(destroy_response)                                                                            \
    X(get_connection_info)                                                                         \
    X(get_connection_values)                                                                       \
    X(get_connection_values_n)                                                                     \
    X(get_daemon_info)                                                                             \
    X(get_reason_phrase_for)                                                                       \
    X(get_timeout)                                                                                 \
    X(get_version)                                                                                 \
    X(http_unescape)                                                                               \
    X(lookup_connection_value)                                                                     \
    X(queue_response)                                                                              \
    X(resume_connection)                                                                           \
    X(run)                                                                                         \
    X(start_daemon)                                                                                \
    X(stop_daemon)                                                                                 \
    X(suspend_connection)

struct microhttpd {
#define MEMBER(name) __typeof__(MHD_##name) *(name);
    MICROHTTPD_FUNCTIONS(MEMBER)
#undef MEMBER
};

/* Loads the library, which stays loaded until the process exits. Returns ERR_IO if it is not
 * installed. */
int microhttpd_load(struct microhttpd *mhd, struct error *err);
