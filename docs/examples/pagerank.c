/* PageRank in a group that resumes after a crash. docs/learn/pagerank.md explains each part.
 *
 * Each member owns some of the vertices. In each step, it sends shares of their scores along their
 * edges, adds up the shares that it receives, and saves a snapshot. Scores are integers, so the
 * result depends neither on the order of the records nor on the number of members.
 *
 * Each line of the input is a directed edge: two vertex numbers with whitespace, a comma or a
 * semicolon between them. Every number from 0 to the highest one in the file is a vertex. Comments
 * begin with # or %. */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <weft.h>

enum {
    SCORE_ONE = 1000000000, /* Scores are counted in billionths. */
    DAMPING_PERCENT = 85,
    TOLERANCE_PER_EDGE = 20, /* Rounding alone moves the scores by less than 14 for each edge. */
    STEPS_MAX = 200, /* Each step shrinks the change by 15%, so every graph converges earlier. */
    VERTEX_MAX = 9999999,
    TEXT_BYTES = 512,
    JOIN_REPORT_MS = 10 * 1000, /* A member reports its wait after this time. */
    JOIN_TIMEOUT_MS = 60 * 1000
};

struct edge {
    uint32_t from;
    uint32_t to;
};

struct graph {
    uint32_t vertex_count;
    int64_t edge_count;
    struct edge *own_edges; /* The edges that start at this member's vertices. */
    size_t own_count;
    size_t own_capacity;
};

struct member {
    struct weft_group *group;
    struct graph graph;
    uint64_t checksum; /* This identifies the job, and covers the program and the graph. */
    int64_t change; /* How far the latest step has moved the scores of all members, in total. */

    /* These arrays are indexed by vertex, and are valid only for this member's vertices. */
    int64_t *degrees;
    int64_t *scores;
    int64_t *received;
};

/* Exits because of this member's own error, which the other members then report too. */
static _Noreturn void fail(const struct member *member, const char *format, ...)
{
    char reason[TEXT_BYTES];
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(reason, sizeof(reason), format, arguments);
    va_end(arguments);
    fprintf(stderr, "pagerank: %s\n", reason);
    weft_group_abort(member->group, reason);
    exit(EXIT_FAILURE);
}

static void require_ok(const struct member *member, int result)
{
    if (result != WEFT_OK) {
        fprintf(stderr, "pagerank: %s\n", weft_group_error(member->group));
        exit(EXIT_FAILURE);
    }
}

static bool owns(const struct member *member, uint32_t vertex)
{
    uint32_t owner = weft_group_owner(member->group, &vertex, sizeof(vertex));

    return owner == weft_group_rank(member->group);
}

static void add_to_checksum(struct member *member, uint32_t number)
{
    member->checksum = (member->checksum + number + 1) * UINT64_C(0x9e3779b97f4a7c15);
    member->checksum ^= member->checksum >> 32;
}

/* A program with another formula must not resume from this program's scores. */
static void add_program_to_checksum(struct member *member)
{
    FILE *file = fopen("/proc/self/exe", "rb");

    if (file == NULL) {
        fail(member, "cannot open /proc/self/exe: %s", strerror(errno));
    }
    for (int c = getc(file); c != EOF; c = getc(file)) {
        add_to_checksum(member, (uint32_t)c);
    }
    if (ferror(file) || fclose(file) != 0) {
        fail(member, "cannot read /proc/self/exe: %s", strerror(errno));
    }
}

/* --- reading the graph --- */

/* Reads a line without its comment. Returns false if the line is too long or is not text. */
static bool read_line(FILE *file, char line[TEXT_BYTES])
{
    bool is_comment = false;
    size_t length = 0;

    for (int c = getc(file); c != '\n' && c != EOF; c = getc(file)) {
        if (c == '\0' || length == TEXT_BYTES - 1) {
            return false;
        }
        if (c == '#' || c == '%') {
            is_comment = true;
        }
        if (!is_comment) {
            line[length++] = (char)c;
        }
    }
    line[length] = '\0';
    return true;
}

static bool parse_number(const char *text, uint32_t max, uint32_t *number)
{
    char *end;
    long long value = strtoll(text, &end, 10);

    if (end == text || *end != '\0' || value < 0 || value > max) {
        return false;
    }
    *number = (uint32_t)value;
    return true;
}

static void keep_edge(struct member *member, struct edge edge)
{
    struct graph *graph = &member->graph;

    if (graph->own_count == graph->own_capacity) {
        graph->own_capacity = 2 * graph->own_capacity + 1024;
        graph->own_edges = realloc(graph->own_edges, graph->own_capacity * sizeof(edge));
        if (graph->own_edges == NULL) {
            fail(member, "there is not enough memory for %zu edges", graph->own_capacity);
        }
    }
    graph->own_edges[graph->own_count++] = edge;
}

static void count_vertex(struct member *member, uint32_t vertex)
{
    if (vertex >= member->graph.vertex_count) {
        member->graph.vertex_count = vertex + 1;
    }
    add_to_checksum(member, vertex);
}

/* Adds the edge of a line to the graph. Returns false unless the line is an edge or is blank. */
static bool add_line(struct member *member, char *line)
{
    static const char SEPARATORS[] = " \t\r,;";
    const char *from = strtok(line, SEPARATORS);
    const char *to = strtok(NULL, SEPARATORS);
    const char *excess = strtok(NULL, SEPARATORS);
    struct edge edge;

    if (from == NULL) {
        return true;
    }
    if (to == NULL || excess != NULL) {
        return false;
    }
    if (!parse_number(from, VERTEX_MAX, &edge.from) || !parse_number(to, VERTEX_MAX, &edge.to)) {
        return false;
    }
    count_vertex(member, edge.from);
    count_vertex(member, edge.to);
    member->graph.edge_count++;
    if (owns(member, edge.from)) {
        keep_edge(member, edge);
    }
    return true;
}

/* Spreadsheets and some editors begin a file with this invisible character. */
static char *skip_byte_order_mark(char *line)
{
    static const char MARK[] = "\xef\xbb\xbf";

    if (strncmp(line, MARK, strlen(MARK)) == 0) {
        return line + strlen(MARK);
    }
    return line;
}

static void read_graph(struct member *member, const char *path)
{
    FILE *file = fopen(path, "r");
    char line[TEXT_BYTES];

    if (file == NULL) {
        fail(member, "cannot open %s: %s", path, strerror(errno));
    }
    for (size_t number = 1; !feof(file) && !ferror(file); number++) {
        if (!read_line(file, line)) {
            fail(member, "%s:%zu: the line is too long or is not plain text", path, number);
        }
        if (!add_line(member, skip_byte_order_mark(line))) {
            fail(member, "%s:%zu: expected exactly two numbers from 0 to %d, or a # comment", path,
                    number, VERTEX_MAX);
        }
    }
    if (ferror(file) || fclose(file) != 0) {
        fail(member, "cannot read %s: %s", path, strerror(errno));
    }
    if (member->graph.edge_count == 0) {
        fail(member, "%s contains no edges", path);
    }
}

static void init_vertices(struct member *member)
{
    const struct graph *graph = &member->graph;

    member->degrees = calloc(graph->vertex_count, sizeof(int64_t));
    member->scores = calloc(graph->vertex_count, sizeof(int64_t));
    member->received = calloc(graph->vertex_count, sizeof(int64_t));
    if (member->degrees == NULL || member->scores == NULL || member->received == NULL) {
        fail(member, "there is not enough memory for %" PRIu32 " vertices", graph->vertex_count);
    }
    for (size_t i = 0; i < graph->own_count; i++) {
        member->degrees[graph->own_edges[i].from]++;
    }
}

/* --- computing a step --- */

/* The record that members send. Both fields have 64 bits, so that it contains no padding. */
struct share {
    uint64_t vertex;
    int64_t amount;
};

static void send_shares(const struct member *member)
{
    for (size_t i = 0; i < member->graph.own_count; i++) {
        struct edge edge = member->graph.own_edges[i];
        struct share share = {edge.to, member->scores[edge.from] / member->degrees[edge.from]};

        require_ok(member,
                weft_group_send(member->group, &share, sizeof(share), &edge.to, sizeof(edge.to)));
    }
}

static int on_record(void *context, uint32_t sender, const struct weft_record *record)
{
    struct member *member = context;
    int64_t amount_max = (int64_t)member->graph.vertex_count * SCORE_ONE;
    struct share share;

    if (record->size != sizeof(share)) {
        fprintf(stderr, "pagerank: rank %" PRIu32 " sent a record of the wrong size\n", sender);
        return -1;
    }
    memcpy(&share, record->data, sizeof(share)); /* A record is not aligned. */
    if (share.vertex >= member->graph.vertex_count || share.amount < 0 ||
            share.amount > amount_max) {
        fprintf(stderr, "pagerank: rank %" PRIu32 " sent a share that is out of range\n", sender);
        return -1;
    }
    member->received[share.vertex] += share.amount;
    return 0;
}

/* Turns the received shares into new scores. Returns how far this member's scores have moved. */
static int64_t update_scores(struct member *member)
{
    const int64_t base = SCORE_ONE / 100 * (100 - DAMPING_PERCENT);
    int64_t change = 0;

    for (uint32_t vertex = 0; vertex < member->graph.vertex_count; vertex++) {
        if (owns(member, vertex)) {
            int64_t score = base + member->received[vertex] * DAMPING_PERCENT / 100;

            change += llabs(score - member->scores[vertex]);
            member->scores[vertex] = score;
            member->received[vertex] = 0;
        }
    }
    return change;
}

/* Combines one value from each member. All members get the same result. */
static int64_t combine(const struct member *member, int64_t value, enum weft_operation operation)
{
    require_ok(member, weft_group_allreduce(member->group, &value, 1, WEFT_INT64, operation));
    return value;
}

static void compute_step(struct member *member, uint32_t step)
{
    send_shares(member);
    require_ok(member, weft_group_barrier(member->group, step));
    member->change = combine(member, update_scores(member), WEFT_SUM);
}

static bool has_converged(const struct member *member)
{
    return member->change <= member->graph.edge_count * TOLERANCE_PER_EDGE;
}

/* --- snapshots --- */

/* A snapshot is valid only for the same job, rank and size, so its name contains all three. */
static void name_snapshot(const struct member *member, uint32_t step, char name[TEXT_BYTES])
{
    snprintf(name, TEXT_BYTES, "pagerank-%016" PRIx64 "-%" PRIu32 "-of-%" PRIu32 ".%" PRIu32,
            member->checksum, weft_group_rank(member->group), weft_group_size(member->group), step);
}

static void save_snapshot(const struct member *member, uint32_t step)
{
    size_t count = member->graph.vertex_count;
    char name[TEXT_BYTES];
    FILE *file;

    name_snapshot(member, step, name);
    file = fopen(name, "wb");
    if (file == NULL) {
        fail(member, "cannot create %s: %s", name, strerror(errno));
    }
    if (fwrite(&member->change, sizeof(int64_t), 1, file) != 1 ||
            fwrite(member->scores, sizeof(int64_t), count, file) != count || fclose(file) != 0) {
        fail(member, "cannot write %s: %s", name, strerror(errno));
    }
}

/* Returns false if the snapshot is missing or incomplete. The scores are then undefined. */
static bool load_snapshot(struct member *member, uint32_t step)
{
    size_t count = member->graph.vertex_count;
    char name[TEXT_BYTES];
    bool is_complete;
    FILE *file;

    name_snapshot(member, step, name);
    file = fopen(name, "rb");
    if (file == NULL) {
        return false;
    }
    is_complete = fread(&member->change, sizeof(int64_t), 1, file) == 1 &&
                  fread(member->scores, sizeof(int64_t), count, file) == count;
    return fclose(file) == 0 && is_complete;
}

static void remove_snapshot(const struct member *member, uint32_t step)
{
    char name[TEXT_BYTES];

    name_snapshot(member, step, name);
    if (remove(name) != 0 && errno != ENOENT) {
        fail(member, "cannot remove %s: %s", name, strerror(errno));
    }
}

/* --- resuming --- */

static void require_same_job(const struct member *member)
{
    int64_t checksum = (int64_t)(member->checksum & INT64_MAX);

    if (combine(member, checksum, WEFT_MIN) != checksum) {
        fail(member, "the members have read different graphs, or run different executables");
    }
}

static void reset_scores(struct member *member)
{
    for (uint32_t vertex = 0; vertex < member->graph.vertex_count; vertex++) {
        member->scores[vertex] = SCORE_ONE;
    }
    member->change = INT64_MAX;
}

/* Restores a step that all members have saved, or else the initial scores. Returns that step. */
static uint32_t resume(struct member *member)
{
    uint32_t step = STEPS_MAX;
    bool have_all_loaded;

    while (step > 0 && !load_snapshot(member, step)) {
        step--;
    }
    step = (uint32_t)combine(member, step, WEFT_MIN);
    have_all_loaded = combine(member, load_snapshot(member, step), WEFT_MIN);
    if (!have_all_loaded) {
        reset_scores(member);
        return 0;
    }
    return step;
}

/* --- the whole job --- */

static void join_group(struct member *member, uint32_t size)
{
    int result;

    member->group = weft_group_open(NULL, "pagerank", size, on_record, member);
    weft_group_set_timeout(member->group, JOIN_REPORT_MS);
    result = weft_group_join(member->group);
    if (result == WEFT_AGAIN) {
        fprintf(stderr, "pagerank: still waiting: %s\n", weft_group_error(member->group));
        weft_group_set_timeout(member->group, JOIN_TIMEOUT_MS - JOIN_REPORT_MS);
        result = weft_group_join(member->group);
    }
    require_ok(member, result);
    weft_group_set_timeout(member->group, -1); /* A step may take any length of time. */
}

static void compute_scores(struct member *member)
{
    uint32_t step = resume(member);

    fprintf(stderr, "pagerank: rank %" PRIu32 " starts after step %" PRIu32 "\n",
            weft_group_rank(member->group), step);
    while (!has_converged(member)) {
        step++;
        compute_step(member, step);
        save_snapshot(member, step);
        /* Keep the last two snapshots, because another member may not have saved this step. */
        if (step > 2) {
            remove_snapshot(member, step - 2);
        }
    }
}

/* Each line is written separately, so that members can share a pipe without mixing their lines. */
static void print_scores(const struct member *member)
{
    for (uint32_t vertex = 0; vertex < member->graph.vertex_count; vertex++) {
        double score = (double)member->scores[vertex] / SCORE_ONE;

        if (!owns(member, vertex)) {
            continue;
        }
        if (printf("%" PRIu32 " %.9f\n", vertex, score) < 0 || fflush(stdout) != 0) {
            fail(member, "cannot print the scores: %s", strerror(errno));
        }
    }
}

static void close_member(struct member *member)
{
    weft_group_close(member->group);
    free(member->graph.own_edges);
    free(member->degrees);
    free(member->scores);
    free(member->received);
}

int main(int argc, char **argv)
{
    struct member member = {0};
    uint32_t size;

    if (argc != 3 || !parse_number(argv[1], UINT32_MAX, &size)) {
        fprintf(stderr, "usage: pagerank MEMBERS EDGES\n");
        return EXIT_FAILURE;
    }
    join_group(&member, size);
    add_program_to_checksum(&member);
    read_graph(&member, argv[2]);
    init_vertices(&member);
    require_same_job(&member);
    compute_scores(&member);
    print_scores(&member);
    require_ok(&member, weft_group_finish(member.group));
    close_member(&member);
    return EXIT_SUCCESS;
}
