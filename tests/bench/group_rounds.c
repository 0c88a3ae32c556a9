/* One member of the benchmark in group_bench.py.
 *
 *     group_rounds SOCKET SIZE RECORDS ROUNDS
 *
 * In each round, it sends RECORDS records of 16 bytes to the owners of their keys, and then waits
 * until it has those of all members. It prints its microseconds for a round, and a checksum of the
 * records and the rounds in which they arrived. With -DWITH_MPI, it uses MPI instead of a group. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct record {
    uint64_t key;
    uint64_t value;
};

#ifdef WITH_MPI

#include <mpi.h>

enum {
    RANKS_MAX = 64
};

/* The usual way in MPI: sort the records into a buffer for each rank, exchange their counts, and then
 * exchange the records. That also does the work of a barrier. */
struct member {
    uint64_t sum;
    int size;
    size_t records;
    struct record *out;
    struct record *in;
    int out_bytes[RANKS_MAX];
    int out_at[RANKS_MAX];
};

static void join(struct member *m, const char *socket, uint32_t size, size_t records)
{
    (void)socket;
    MPI_Init(NULL, NULL);
    m->size = (int)size;
    m->records = records;
    m->out = calloc(size * records + 1, sizeof(*m->out));
    m->in = calloc(size * records + 1, sizeof(*m->in));
    for (int i = 0; i < m->size; i++) {
        m->out_at[i] = i * (int)(records * sizeof(*m->out));
    }
}

/* A program that knows its keys can use the cheapest hash, which is one multiplication. */
static void send_record(struct member *m, const struct record *record)
{
    uint64_t rank = ((record->key * UINT64_C(0x9e3779b97f4a7c15) >> 32) * (uint64_t)m->size) >> 32;

    memcpy((char *)m->out + m->out_at[rank] + m->out_bytes[rank], record, sizeof(*record));
    m->out_bytes[rank] += (int)sizeof(*record);
}

static void end_round(struct member *m, uint64_t round)
{
    int in_bytes[RANKS_MAX];
    int in_at[RANKS_MAX];
    int total = 0;

    (void)round;
    if (m->records == 0) {
        MPI_Barrier(MPI_COMM_WORLD);
        return;
    }
    MPI_Alltoall(m->out_bytes, 1, MPI_INT, in_bytes, 1, MPI_INT, MPI_COMM_WORLD);
    for (int i = 0; i < m->size; i++) {
        in_at[i] = total;
        total += in_bytes[i];
    }
    MPI_Alltoallv(m->out, m->out_bytes, m->out_at, MPI_BYTE, m->in, in_bytes, in_at, MPI_BYTE,
            MPI_COMM_WORLD);
    for (size_t i = 0; i < (size_t)total / sizeof(*m->in); i++) {
        m->sum += m->in[i].value;
    }
    memset(m->out_bytes, 0, sizeof(m->out_bytes));
}

static void leave(struct member *m)
{
    (void)m;
    MPI_Finalize();
}

#else

#include "clients/c/weft.h"

struct member {
    uint64_t sum;
    struct weft_group *group;
};

static void check(const struct member *m, int rc)
{
    if (rc != WEFT_OK) {
        (void)fprintf(stderr, "%s\n", weft_group_error(m->group));
        exit(1);
    }
}

static int add_record(void *context, uint32_t from, const struct weft_record *bytes)
{
    struct member *m = context;
    struct record record;

    (void)from;
    memcpy(&record, bytes->data, sizeof(record));
    m->sum += record.value;
    return 0;
}

static void join(struct member *m, const char *socket, uint32_t size, size_t records)
{
    (void)records;
    m->group = weft_group_open(socket, "bench", size, add_record, m);
    check(m, weft_group_join(m->group));
}

static void send_record(struct member *m, const struct record *record)
{
    check(m, weft_group_send(m->group, record, sizeof(*record), &record->key, sizeof(record->key)));
}

static void end_round(struct member *m, uint64_t round)
{
    check(m, weft_group_barrier(m->group, round));
}

static void leave(struct member *m)
{
    check(m, weft_group_finish(m->group));
    weft_group_close(m->group);
}

#endif

static double microseconds(void)
{
    struct timespec now;

    (void)timespec_get(&now, TIME_UTC);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

int main(int argc, char **argv)
{
    struct member m = {.sum = 0};
    uint64_t checksum = 0;
    uint64_t records;
    uint64_t rounds;
    double start;

    if (argc != 5) {
        return 2;
    }
    records = strtoull(argv[3], NULL, 10);
    rounds = strtoull(argv[4], NULL, 10);
    join(&m, argv[1], (uint32_t)strtoul(argv[2], NULL, 10), records);
    end_round(&m, 0);
    start = microseconds();
    for (uint64_t round = 1; round <= rounds; round++) {
        for (uint64_t i = 0; i < records; i++) {
            send_record(&m, &(struct record){.key = round * records + i, .value = round});
        }
        end_round(&m, round);
        checksum += round * m.sum;
        m.sum = 0;
    }
    (void)printf("%f %" PRIu64 "\n", (microseconds() - start) / (double)rounds, checksum);
    leave(&m);
    return 0;
}
