/* A member of a group that makes the calls which support/groups.py writes to its standard input.
 *
 *     collective_member SOCKET GROUP poll|wait
 *
 * Every request and answer is a sequence of 64-bit numbers and of buffers, which begin with their
 * size. A request is the name of a call, its timeout and its arguments. An answer is the call's
 * result, followed by its output or the error text. */
#include <assert.h>
#include <poll.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <weft.h>

struct member {
    struct weft_group *group;
    bool is_polling;
    struct weft_record from[WEFT_GROUP_SIZE_MAX];
};

static int64_t read_number(void)
{
    int64_t number;

    if (fread(&number, sizeof(number), 1, stdin) != 1) {
        abort();
    }
    return number;
}

/* The caller frees the buffer, which ends with an additional NUL. */
static char *read_buffer(size_t *size)
{
    char *data;

    *size = (size_t)read_number();
    data = calloc(*size + 1, 1);
    if (data == NULL || fread(data, 1, *size, stdin) != *size) {
        abort();
    }
    return data;
}

static void write_number(int64_t number)
{
    (void)fwrite(&number, sizeof(number), 1, stdout);
}

static void write_buffer(const char *data, size_t size)
{
    write_number((int64_t)size);
    (void)fwrite(data, 1, size, stdout);
}

/* Returns true if the call has succeeded. */
static bool answer(const struct member *m, int rc)
{
    write_number(rc);
    if (rc != WEFT_OK) {
        write_buffer(weft_group_error(m->group), strlen(weft_group_error(m->group)));
    }
    return rc == WEFT_OK;
}

static bool must_repeat(const struct member *m, int rc)
{
    struct weft_poll what;

    if (rc != WEFT_AGAIN || !m->is_polling) {
        return false;
    }
    (void)weft_group_advance(m->group);
    what = weft_group_poll(m->group);
    return what.fd < 0 || poll(&(struct pollfd){what.fd, what.events, 0}, 1, 60000) == 1;
}

static void exchange(struct member *m, const struct weft_record *to)
{
    int rc;

    do {
        rc = weft_group_exchange(m->group, to, m->from);
    } while (must_repeat(m, rc));
    if (answer(m, rc)) {
        for (uint32_t i = 0; i < weft_group_size(m->group); i++) {
            assert((uintptr_t)m->from[i].data % sizeof(double) == 0);
            write_buffer(m->from[i].data, m->from[i].size);
        }
    }
}

static void exchange_input(struct member *m)
{
    struct weft_record to[WEFT_GROUP_SIZE_MAX];
    uint32_t size = weft_group_size(m->group);

    for (uint32_t i = 0; i < size; i++) {
        to[i].data = read_buffer(&to[i].size);
    }
    exchange(m, to);
    for (uint32_t i = 0; i < size; i++) {
        free((void *)to[i].data);
    }
}

static void allreduce(const struct member *m)
{
    enum weft_type type = (enum weft_type)read_number();
    enum weft_operation operation = (enum weft_operation)read_number();
    size_t count = (size_t)read_number();
    size_t size;
    char *values = read_buffer(&size);
    int rc;

    do {
        rc = weft_group_allreduce(m->group, count == 0 ? NULL : values, count, type, operation);
    } while (must_repeat(m, rc));
    if (answer(m, rc)) {
        write_buffer(values, size);
    }
    free(values);
}

static bool refuses_invalid_calls(struct weft_group *g)
{
    struct weft_record too_long[WEFT_GROUP_SIZE_MAX] = {{"", WEFT_GROUP_BUFFER_MAX + 1}};
    struct weft_record missing[WEFT_GROUP_SIZE_MAX] = {{NULL, 1}};
    double value = 0;

    return weft_group_exchange(g, too_long, too_long) == WEFT_ERROR &&
           weft_group_exchange(g, missing, missing) == WEFT_ERROR &&
           weft_group_exchange(g, NULL, NULL) == WEFT_ERROR &&
           weft_group_allreduce(g, NULL, 1, WEFT_DOUBLE, WEFT_SUM) == WEFT_ERROR &&
           weft_group_allreduce(g, &value, SIZE_MAX, WEFT_DOUBLE, WEFT_SUM) == WEFT_ERROR &&
           weft_group_allreduce(g, &value, 1, (enum weft_type)WEFT_SUM, WEFT_SUM) == WEFT_ERROR;
}

/* Makes a call that has no output. */
static int call_plainly(struct weft_group *g, const char *call)
{
    size_t size;
    char *data;
    int rc = WEFT_OK;

    if (strcmp(call, "barrier") == 0) {
        return weft_group_barrier(g, (uint64_t)read_number());
    }
    if (strcmp(call, "finish") == 0) {
        return weft_group_finish(g);
    }
    if (strcmp(call, "invalid") == 0) {
        return refuses_invalid_calls(g) ? WEFT_OK : WEFT_ERROR;
    }
    data = read_buffer(&size);
    if (strcmp(call, "abort") == 0) {
        weft_group_abort(g, data);
    } else {
        rc = weft_group_send_to(g, (uint32_t)read_number(), data, size);
    }
    free(data);
    return rc;
}

static void perform(struct member *m, const char *call)
{
    if (strcmp(call, "join") == 0) {
        if (answer(m, weft_group_join(m->group))) {
            write_number(weft_group_rank(m->group));
        }
    } else if (strcmp(call, "exchange") == 0) {
        exchange_input(m);
    } else if (strcmp(call, "pass back") == 0) {
        exchange(m, m->from);
    } else if (strcmp(call, "allreduce") == 0) {
        allreduce(m);
    } else {
        (void)answer(m, call_plainly(m->group, call));
    }
}

int main(int argc, char **argv)
{
    struct member m = {.group = weft_group_open(argv[1], argv[2], 0, NULL, NULL),
            .is_polling = strcmp(argv[argc - 1], "poll") == 0};

    while (ungetc(getchar(), stdin) != EOF) {
        size_t size;
        char *call = read_buffer(&size);

        weft_group_set_timeout(m.group, (int)read_number());
        perform(&m, call);
        (void)fflush(stdout);
        free(call);
    }
    weft_group_close(m.group);
    return 0;
}
