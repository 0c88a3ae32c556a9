/* `weft pipe`: a program between two stages, each record once.
 *
 *   DIR/in ──the program──► DIR/output ──complete──► DIR/done-EPOCH ──► DIR/out ──► stage
 *   batches                  unfinished                │      ▲          spool
 *      ▲                                               ▼      │
 *      └──────────────────────────── removed up to EPOCH ─────┘
 *
 * A thread runs the program on all waiting batches at once, and completes its output. Then it
 * removes the batches, and only then releases the output, which the main thread sends. After a
 * crash between any two steps, the next run repeats the program if its output was not complete,
 * and goes on behind it otherwise. So each batch has one output.
 *
 * The end. After the last batch, the file of the run (run_file_posix.h) becomes DIR/ended. It is
 * removed when the output has ended too. Until then the next command only sends the rest.
 *
 * Limit. The batches may take a third of --max-bytes; then their sink detaches. The program does
 * not start while the spool has another third. The last third is for the output of one run. */
#pragma once

struct cli;

int cmd_pipe(const struct cli *cli);
