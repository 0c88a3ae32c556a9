#include "bench/growth/growth.h"

#include <assert.h>
#include <malloc.h>
#include <math.h>
#include <stdio.h>

double growth_cpu_us(void)
{
    return (double)bench_cpu_ns() / 1e3;
}

double growth_memory_bytes(void)
{
    struct mallinfo2 info = mallinfo2();

    return (double)(info.uordblks + info.hblkhd);
}

/* Of the line of least squares through the points, on logarithmic scales. */
static double exponent(const size_t sizes[], const double values[], size_t count)
{
    double mean_x = 0;
    double mean_y = 0;
    double above = 0;
    double below = 0;

    for (size_t i = 0; i < count; i++) {
        mean_x += log((double)sizes[i]) / (double)count;
        mean_y += log(values[i]) / (double)count;
    }
    for (size_t i = 0; i < count; i++) {
        double x = log((double)sizes[i]) - mean_x;

        above += x * (log(values[i]) - mean_y);
        below += x * x;
    }
    return above / below;
}

static void print_size(const struct bench_settings *settings, const struct growth *g, size_t size,
        double value, bool is_detail)
{
    char name[96];
    const struct bench_row row = {
            .name = name, .value = value, .unit = g->unit, .is_detail = is_detail};

    (void)snprintf(name, sizeof(name), "%s, %zu %s", g->name, size, g->of);
    bench_print(settings, &row);
}

void growth_print(const struct bench_settings *settings, const struct growth *g)
{
    static double samples[GROWTH_SIZES_MAX][BENCH_ROUNDS_MAX];
    double values[GROWTH_SIZES_MAX];
    char name[96];
    struct bench_row row = {.name = name, .unit = "exponent"};
    size_t count = 0;

    while (g->sizes[count] != 0) {
        count++;
    }
    for (int round = 0; round < settings->rounds; round++) {
        for (size_t i = 0; i < count; i++) {
            samples[i][round] = g->measure(g->sizes[i]);
            assert(samples[i][round] > 0);
        }
    }
    for (size_t i = 0; i < count; i++) {
        values[i] = bench_median(samples[i], settings->rounds);
        if (i + 1 < count) {
            print_size(settings, g, g->sizes[i], values[i], true);
        }
    }
    row.value = exponent(g->sizes, values, count);
    (void)snprintf(name, sizeof(name), "%s, growth to %zu", g->name, g->sizes[count - 1]);
    bench_print(settings, &row);
    print_size(settings, g, g->sizes[count - 1], values[count - 1], false);
}
