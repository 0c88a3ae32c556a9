/* --- batches for bindings and event loops --- */

/* These fields have the meanings of the arguments of the other functions that open batches. Set
 * those that you do not need to 0. */
struct weft_batches_options {
    uint32_t sources;
    const char *names; /* The list of weft_batches_open_job, which replaces `sources`, or NULL. */
    uint32_t partition;
    uint32_t partitions; /* 0 if the stage has no partitions. */
    uint32_t interval_ms;
    uint64_t after; /* Used only without partitions and without `asks_after`. */
    /* The program reads its stored number outside the library's calls. The sink attaches only once
     * weft_batches_next has returned WEFT_PENDING and the program has called
     * weft_batches_set_after. The program must not request the next batch before it has stored the
     * number of the previous one, because the library does not check that. */
    int asks_after;
};

/* Opens batches with any combination of options. If they are invalid, the descriptor of
 * weft_batches_poll is -1, errno is EINVAL, and weft_batches_error has the reason. */
struct weft_batches *weft_batches_open_with(const char *path, const char *stage,
        const char *directory, const struct weft_batches_options *options);

/* Answers WEFT_PENDING with the number of the last batch that any program has processed, or 0. Read
 * that number after the latest call of weft_batches_next, and then repeat the call. It returns
 * WEFT_PENDING again whenever another program may have had the partition. */
int weft_batches_set_after(struct weft_batches *batches, uint64_t after);

/* Ends the current batch, if there is one, without requesting the next. If `is_processed`, the
 * batch is removed, as weft_batches_next would do, which may have to wait for the disk. Otherwise
 * weft_batches_next delivers it again, unless another program has processed it by then. */
int weft_batches_finish(struct weft_batches *batches, int is_processed);

/* Returns the path of a file of the current batch, which is valid until the next call, or NULL if
 * the batch has no more than `index` files. Most batches have one file. */
const char *weft_batches_file(struct weft_batches *batches, size_t index);

/* Takes the oldest unread event, whose text is valid until the next call, or returns WEFT_END. Only
 * the latest 1,000 events are kept, and a new one makes the descriptor readable. The events are
 * WEFT_SOURCE_LOST, and WEFT_WAITING for a wait that may need an operator. */
int weft_batches_next_event(struct weft_batches *batches, struct weft_event *event);

/* Returns the number of records that the sink has written, including any that were resent. */
uint64_t weft_batches_received(const struct weft_batches *batches);

/* True once weft_batches_next has reported the end of the input, or the failure of the sink. After
 * any other error, repeating that call may succeed. */
int weft_batches_has_ended(const struct weft_batches *batches);

/* Works like weft_batches_close, but does not free the batches. The functions that neither request
 * nor read a batch remain usable. A wait for the descriptor ends, and the descriptor is closed. */
void weft_batches_stop(struct weft_batches *batches);

/* Makes `weft stages` show the error of which the program is dying, until a later program has
 * processed a batch. Only the first error counts. It is sent at the latest when the batches are
 * stopped or closed. If they are stopped already, the call waits up to half a second for the node,
 * and reports nothing if another program has taken over the directory. */
void weft_batches_report_failure(struct weft_batches *batches, const char *message);

/* Reads a file of weft_batches_file. Any thread or process may do so until the batch is removed. */
struct weft_batch_file;

struct weft_batch_file *weft_batch_file_open(const char *path);
void weft_batch_file_close(struct weft_batch_file *file);
const char *weft_batch_file_error(const struct weft_batch_file *file);

/* Returns the CSV header, which is empty if there is none, and valid until the file is closed. */
int weft_batch_file_header(const struct weft_batch_file *file, struct weft_record *header);

/* Returns one or more whole records in the format WEFT_WHOLE, or WEFT_END after the last one. They
 * are valid until the next call. */
int weft_batch_file_take(struct weft_batch_file *file, const void **records, size_t *size);

/* True if two CSV headers have the same columns, by the rule that nodes apply to the sources of a
 * stage. The quotes and spaces around a name, a byte order mark and a final carriage return are
 * ignored. */
int weft_headers_equal(struct weft_record a, struct weft_record b);
