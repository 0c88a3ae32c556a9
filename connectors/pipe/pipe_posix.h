/* `weft pipe`: runs a program between two stages, with exactly-once output.
 *
 *   stage ──► DIR/in ──the program──► DIR/output-TOKEN ──commit──► DIR/out ──► stage
 *             batches                    unfinished                 spool
 *
 * A thread runs the program on all waiting batches at once (runner_posix.h), and replaces them with
 * its output in steps that survive a crash (pipe_files.h). The main thread sends that output.
 *
 * Only the pipe that has taken the directory over last may perform these steps (fence.h). With a
 * partition, an old copy of the directory is refused (pipe_posix.c).
 *
 * The batches may use a third of --max-bytes, after which their sink detaches. The program does
 * not start while the spool and DIR/failed use another third. The last third is for the output of
 * one run. */
#pragma once

#include "connectors/pipe/pipe_options_posix.h"

/* Returns the exit code, and has printed the reason if it is not 0. */
int pipe_run(const struct pipe_options *options);
