/* --- further functions of a group --- */

/* Returns memory for the `size` bytes that an exchange receives from the rank `from`, which may be
 * the member itself. It is called once for each rank and exchange, also if `size` is 0, and maybe
 * in a send that precedes the exchange. It must not call the group. NULL fails the group. */
typedef void *weft_allocate_function(void *context, uint32_t from, size_t size);

/* Set the fields that you do not need to 0. */
struct weft_group_options {
    weft_record_function *on_record;
    void *context; /* It is passed to both functions. */
    /* With this function, the program owns the buffers that weft_group_exchange returns. They must
     * stay valid until that call has succeeded, or the group has failed or is closed. */
    weft_allocate_function *allocate;
    /* These arguments identify the launch in place of those of the process, which suits an
     * interpreter. Each ends with a NUL. The field is ignored if its `data` is NULL. */
    struct weft_record arguments;
};

/* Works like weft_group_open. `options` may be NULL. */
struct weft_group *weft_group_open_with(const char *path, const char *name, uint32_t size,
        const struct weft_group_options *options);

/* True if the latest event WEFT_WAITING reports members of another launch, which often means that
 * $WEFT_JOB is missing. The event function may call this. */
int weft_group_sees_other_launch(const struct weft_group *group);

/* Sends `records[i]` to `ranks[i]`, which may be WEFT_ALL. The call waits only before the first
 * record, even if `count` is 0, and then queues all of them. WEFT_AGAIN or an invalid argument
 * therefore means that no record was sent. */
WEFT_MUST_CHECK int weft_group_send_many(struct weft_group *group, const uint32_t *ranks,
        const struct weft_record *records, size_t count);

#define WEFT_DIMENSIONS_MAX 64

/* The arguments of an allreduce. The arrays need not be aligned. */
struct weft_reduction {
    const void *values;
    /* This is either `values`, or an array that does not overlap it, which saves a copy. Any call
     * of the group may write to that array until the allreduce has succeeded. */
    void *result;
    /* The length of each dimension. All members must pass the same shape, and weft_group_allreduce
     * has one dimension. */
    const size_t *shape;
    size_t dimensions;
    enum weft_type type;
    enum weft_operation operation;
    /* If this is set, a sum of integers that does not fit fails the group, and errno is ERANGE. */
    int refuses_overflow;
};

/* Works like weft_group_allreduce. */
WEFT_MUST_CHECK int weft_group_allreduce_with(
        struct weft_group *group, const struct weft_reduction *reduction);
