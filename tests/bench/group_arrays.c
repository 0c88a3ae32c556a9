/* One of three members of the benchmark of collective calls in group_bench.py.
 *
 *     group_arrays SOCKET allreduce|exchange COUNT CALLS
 *
 * It sums an array of COUNT doubles, or exchanges such an array with each member, checks the
 * results, and prints its microseconds for a call. With -DWITH_MPI, it uses MPI. */
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    SIZE = 3
};

#ifdef WITH_MPI

#include <mpi.h>

/* Returns the context of the other functions, which is the buffer for the received arrays. */
static void *join(const char *socket, size_t count)
{
    (void)socket;
    MPI_Init(NULL, NULL);
    return calloc(SIZE * count, sizeof(double));
}

static void allreduce(void *received, double *values, size_t count)
{
    (void)received;
    MPI_Allreduce(MPI_IN_PLACE, values, (int)count, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
}

/* Returns the sum of the last values of the received arrays. */
static double exchange(void *received, const double *values, size_t count)
{
    double sum = 0;

    MPI_Alltoall(values, (int)count, MPI_DOUBLE, received, (int)count, MPI_DOUBLE, MPI_COMM_WORLD);
    for (size_t i = 1; i <= SIZE; i++) {
        sum += ((const double *)received)[i * count - 1];
    }
    return sum;
}

static void leave(void *received)
{
    free(received);
    MPI_Finalize();
}

#else

#include "clients/c/weft.h"

static void check(const struct weft_group *group, int rc)
{
    if (rc != WEFT_OK) {
        (void)fprintf(stderr, "%s\n", weft_group_error(group));
        exit(1);
    }
}

static void *join(const char *socket, size_t count)
{
    (void)count;
    return weft_group_open(socket, "arrays", SIZE, NULL, NULL);
}

static void allreduce(void *group, double *values, size_t count)
{
    check(group, weft_group_allreduce(group, values, count, WEFT_DOUBLE, WEFT_SUM));
}

static double exchange(void *group, const double *values, size_t count)
{
    struct weft_record parts[SIZE];
    double sum = 0;

    for (size_t i = 0; i < SIZE; i++) {
        parts[i] = (struct weft_record){(const char *)&values[i * count], count * sizeof(double)};
    }
    check(group, weft_group_exchange(group, parts, parts));
    for (size_t i = 0; i < SIZE; i++) {
        sum += ((const double *)parts[i].data)[count - 1];
    }
    return sum;
}

static void leave(void *group)
{
    check(group, weft_group_finish(group));
    weft_group_close(group);
}

#endif

static double microseconds(void)
{
    struct timespec now;

    (void)timespec_get(&now, TIME_UTC);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Each array ends with the number of the call, which shows that it has arrived in that call. */
static void call(void *member, bool is_exchange, double *values, size_t count, long number)
{
    for (size_t i = 1; i <= SIZE; i++) {
        values[i * count - 1] = (double)number;
    }
    if (is_exchange) {
        values[count - 1] = exchange(member, values, count);
    } else {
        allreduce(member, values, count);
    }
    if ((long)values[count - 1] != SIZE * number) {
        abort();
    }
}

static int measure(const char *socket, bool is_exchange, size_t count, long calls)
{
    double *values = malloc(SIZE * count * sizeof(double));
    void *member;
    double start;

    if (values == NULL) {
        return 1;
    }
    memset(values, 1, SIZE * count * sizeof(double));
    member = join(socket, count);
    call(member, is_exchange, values, count, 0);
    start = microseconds();
    for (long number = 1; number <= calls; number++) {
        call(member, is_exchange, values, count, number);
    }
    (void)printf("%f\n", (microseconds() - start) / (double)calls);
    leave(member);
    free(values);
    return 0;
}

int main(int argc, char **argv)
{
    if (argc != 5) {
        return 2;
    }
    return measure(argv[1], strcmp(argv[2], "exchange") == 0, strtoul(argv[3], NULL, 10),
            strtol(argv[4], NULL, 10));
}
