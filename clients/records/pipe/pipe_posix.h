/* `weft pipe`: runs a program between two stages, with exactly-once output.
 *
 *   DIR/in ──the program──► DIR/output ──complete──► DIR/done-EPOCH ──► DIR/out ──► stage
 *   batches                  unfinished                │      ▲          spool
 *      ▲                                               ▼      │
 *      └──────────────────────────── removed up to EPOCH ─────┘
 *
 * A thread runs the program on all waiting batches at once (runner_posix.h), and completes its
 * output. It then removes the batches, and only then releases the output, which the main thread
 * sends. After a crash between any two steps, the next pipe runs the program again if its output
 * was not complete, and resumes with the next step otherwise. So each batch has one output. Input
 * that is set aside takes the same steps to DIR/failed (set_aside_posix.h).
 *
 * Only the pipe that has taken the directory over last may perform these steps (fence_posix.h).
 * With a partition, an old copy of the directory is refused (outdated_posix.h).
 *
 * After the last batch, the run file (run_file_posix.h) becomes DIR/ended. It is removed when all
 * output has been committed. Until then, a restarted pipe only sends the remaining output.
 *
 * The batches may use a third of --max-bytes, after which their sink detaches. The program does
 * not start while the spool and DIR/failed use another third. The last third is for the output of
 * one run. */
#pragma once

struct cli;

int cmd_pipe(const struct cli *cli);
