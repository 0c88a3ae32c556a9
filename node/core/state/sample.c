#include "node/core/state/sample.h"

#include <stdlib.h>
#include <string.h>

void sample_free(struct sample *sample)
{
    for (size_t i = 0; sample != NULL && i < sample->stages_count; i++) {
        free(sample->stages[i].cause);
    }
    free(sample);
}

static int compare_name(const void *name, const void *stage)
{
    return strcmp(name, ((const struct sample_stage *)stage)->name);
}

const struct sample_stage *sample_find(const struct sample *sample, const char *name)
{
    return sample == NULL ? NULL
                          : bsearch(name, sample->stages, sample->stages_count,
                                    sizeof(sample->stages[0]), compare_name);
}

bool sample_is_current(const struct sample *sample, uint64_t now_ms)
{
    return sample != NULL && now_ms - sample->taken_ms <= SAMPLE_EXPIRY_MS;
}
