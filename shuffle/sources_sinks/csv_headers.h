/* Keeps the records of each commit under one CSV header.
 *
 * An exactly-once sink writes one file for each epoch, which begins with one header. All of the
 * sink's uncommitted records must therefore have the same columns, where "no header" counts as
 * columns of its own. The columns may change whenever everything is committed.
 *
 * Records with other columns wait while the sink expects an outcome, which may commit the earlier
 * records. They cannot wait longer, because the next cut includes the records of both sources. So
 * the newer source is stopped, with a message that names both headers. It is then a lost source
 * like any other (shuffle/exactly_once/commit_cut.h): if the sink has received its records, it
 * rolls back.
 *
 * Each sink decides alone. It compares the epochs of the sources' first cuts, and then their ids,
 * so that all sinks choose the same source. A source announces that epoch on each later stream,
 * because a new sink sees the streams of all running sources open at once. Sinks can disagree only
 * if both sources started at almost the same time, in which case both are stopped. */
#pragma once

#include <stdbool.h>

struct shuffle_instream;
struct shuffle_streams;

/* Returns true if the stream's next records may be delivered to its sink. Otherwise it may have
 * stopped this stream or others, which stay in the sink's list. */
bool shuffle_csv_headers_admit(struct shuffle_streams *st, struct shuffle_instream *in);
