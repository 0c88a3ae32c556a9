/* The keeper of an embedded node: a thread that starts and stops the node on behalf of Python.
 *
 * The C library's start and stop block for up to 15 and 31 seconds, and no signal ends them. The
 * keeper therefore makes both calls, and exchanges packets with Python through a *control socket*:
 *
 *     keeper → Python   "0 ID GOSSIP SHUFFLE PATH" after the start, or else "ERRNO REASON"
 *     Python → keeper   "?" is answered with "0 " while the node runs, or else with "ERRNO REASON"
 *     Python → keeper   "stop" calls weft_embedded_stop
 *     Python → keeper   the end of the input calls weft_embedded_stop_now
 *     keeper → Python   the end of the input follows the stop
 *
 * Python waits for that socket as for any other, so Ctrl-C, asyncio and gevent need no code here.
 * Each message of the log is a packet "LEVEL TEXT" on a second socket. No thread of the node needs
 * the GIL, so a program that holds it for a minute stays a live member.
 *
 * When the process exits, the keepers stop their nodes. That happens after Python has ended, so
 * exit functions and finalizers can still use a node, and no daemon thread sees its calls fail. */
#pragma once

#include "clients/python/native/binding_posix.h"

/* Implements start_node() of _native.pyi. */
PyObject *keeper_start(PyObject *module, PyObject *arguments);
