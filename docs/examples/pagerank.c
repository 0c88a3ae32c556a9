/* PageRank in a group that resumes after a crash. docs/learn/pagerank.md explains each part. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft.h>

#define STEPS 100
#define LIMIT 1000000 /* The largest number of edges, and of vertices. */
#define ONE 1000000000 /* Scores are integers, so the order of additions does not matter. */
#define OWNER(vertex) weft_group_owner(group, &(vertex), sizeof(vertex))

static struct weft_group *group;
static unsigned rank, size, vertices, edges, from[LIMIT], to[LIMIT], degree[LIMIT];
static unsigned long long input, score[LIMIT], sum[LIMIT];

static void check(int is_ok, const char *problem)
{
    if (!is_ok) {
        fprintf(stderr, "pagerank: %s\n", problem != NULL ? problem : weft_group_error(group));
        exit(1);
    }
}

static void read_edges(FILE *file)
{
    for (unsigned a, b; file != NULL && fscanf(file, "%u %u", &a, &b) == 2; edges++) {
        check(a < LIMIT && b < LIMIT && edges < LIMIT, "the graph is too large");
        from[edges] = a, to[edges] = b, degree[a]++;
        vertices = a >= vertices ? a + 1 : vertices;
        vertices = b >= vertices ? b + 1 : vertices;
        input = ((input ^ a) * 1099511628211U + b + 1) * 1099511628211U; /* A checksum. */
    }
    check(file != NULL && feof(file) && fclose(file) == 0, "cannot read the file of edges");
}

static int on_record(void *context, uint32_t sender, const struct weft_record *record)
{
    unsigned long long pair[2]; /* Each record is an index, and a value to add to sum[index]. */
    (void)context, (void)sender;
    memcpy(pair, record->data, sizeof(pair));
    sum[pair[0]] += pair[1];
    return 0;
}

static void compute(unsigned step)
{
    for (unsigned e = 0; e < edges; e++) {
        unsigned long long pair[2] = {to[e], (step == 1 ? ONE : score[from[e]]) / degree[from[e]]};
        if (OWNER(from[e]) == rank) {
            weft_group_send(group, pair, sizeof(pair), &to[e], sizeof(to[e]));
        }
    }
    check(weft_group_barrier(group, step) == WEFT_OK, NULL); /* This also reports failed sends. */
    for (unsigned v = 0; v < vertices; v++) {
        score[v] = ONE / 100 * 15 + sum[v] * 85 / 100;
        sum[v] = 0;
    }
}

static const char *snapshot(unsigned step)
{
    static char name[80]; /* A snapshot is valid only for the same input, rank and size. */
    snprintf(name, sizeof(name), "pagerank-%016llx-%u-of-%u.%u", input, rank, size, step);
    return name;
}

static void save(unsigned step)
{
    FILE *file = fopen(snapshot(step), "wb");
    size_t count = file != NULL ? fwrite(score, sizeof(*score), vertices, file) : 0;
    check(file != NULL && fclose(file) == 0 && count == vertices, "cannot write a snapshot");
    remove(snapshot(step - 2)); /* Keep the last two, because another member may be one behind. */
}

static int load(unsigned step)
{
    FILE *file = fopen(snapshot(step), "rb");
    size_t count = file != NULL ? fread(score, sizeof(*score), vertices, file) : 0;
    return file != NULL && fclose(file) == 0 && count == vertices;
}

/* Returns the lowest step of all members. The barrier fails unless they have the same input. */
static unsigned lowest(unsigned step)
{
    unsigned long long pair[2] = {rank, step};
    weft_group_send_to(group, WEFT_ALL, pair, sizeof(pair));
    check(weft_group_barrier(group, input) == WEFT_OK, NULL);
    for (unsigned r = 0; r < size; r++) {
        step = sum[r] < step ? (unsigned)sum[r] : step;
        sum[r] = 0;
    }
    return step;
}

int main(int argc, char **argv)
{
    unsigned step = STEPS;
    check(argc == 3 && sscanf(argv[1], "%u", &size) == 1, "usage: pagerank MEMBERS EDGES");
    read_edges(fopen(argv[2], "r"));
    group = weft_group_open(NULL, "pagerank", size, on_record, NULL);
    weft_group_set_timeout(group, 60 * 1000);
    check(weft_group_join(group) == WEFT_OK, NULL);
    weft_group_set_timeout(group, -1); /* A step may take any length of time. */
    rank = weft_group_rank(group);
    while (step > 0 && !load(step)) {
        step--;
    }
    step = lowest(step);
    step = lowest(load(step) ? step : 0); /* Start afresh unless all members have that snapshot. */
    fprintf(stderr, "pagerank: rank %u starts after step %u\n", rank, step);
    while (++step <= STEPS) {
        compute(step);
        save(step);
    }
    for (unsigned v = 0; v < vertices; v++) {
        check(OWNER(v) != rank || dprintf(1, "%u %.9f\n", v, score[v] / 1e9) > 0, "cannot print");
    }
    check(weft_group_finish(group) == WEFT_OK, NULL);
    weft_group_close(group);
}
