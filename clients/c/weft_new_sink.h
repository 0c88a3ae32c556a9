/* --- further ways to read a sink --- */

/* A sink receives records in blocks, and reports events only between two blocks. */
enum weft_next_option {
    /* The next call returns the same record again. */
    WEFT_NEXT_PEEK = 1,
    /* At the end of the current block, the call returns WEFT_AGAIN, without an error text. It
     * therefore neither waits, makes a system call, nor reports an event. */
    WEFT_NEXT_BUFFERED = 2,
    /* The earlier records stay valid and unacknowledged, until a call without this option. This is
     * for a program that processes several records together, and includes WEFT_NEXT_BUFFERED. */
    WEFT_NEXT_KEEP = 4
};

/* Works like weft_sink_next, with a set of enum weft_next_option. */
int weft_sink_next_with(struct weft_sink *sink, struct weft_record *record, unsigned options);

/* Returns the number of records that the program has acknowledged. */
uint64_t weft_sink_acknowledged(const struct weft_sink *sink);
