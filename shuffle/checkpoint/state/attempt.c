#include "shuffle/checkpoint/state/attempt.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/sort.h"
#include "base/writer.h"
#include "base/xmalloc.h"

uint64_t checkpoint_attempt_id(uint64_t leader, uint64_t generation, uint64_t epoch)
{
    const uint64_t words[] = {leader, generation};

    return (epoch & UINT32_MAX) << 32 | (hash_words(words, 2) & UINT32_MAX);
}

/* --- lists --- */

void checkpoint_attempt_copy(
        struct control_announcement *to, const struct control_announcement *prepare)
{
    struct control_announcement copy = *prepare;
    size_t size = (2 * copy.members_count + copy.left_out_count) * sizeof(uint64_t) +
                  copy.rotate_count * (sizeof(struct bytes) + SHUFFLE_STAGE_MAX);
    struct writer w = writer_of(xmalloc(size), size);
    struct bytes *rotate;

    copy.asked_count = 0;
    copy.members = writer_copy_array(&w, prepare->members, copy.members_count * sizeof(uint64_t));
    copy.generations =
            writer_copy_array(&w, prepare->generations, copy.members_count * sizeof(uint64_t));
    copy.left_out =
            writer_copy_array(&w, prepare->left_out, copy.left_out_count * sizeof(uint64_t));
    rotate = writer_copy_array(&w, prepare->rotate, copy.rotate_count * sizeof(*rotate));
    for (size_t i = 0; i < copy.rotate_count; i++) {
        rotate[i] = writer_copy(&w, prepare->rotate[i]);
    }
    copy.rotate = rotate;
    assert(!w.failed);
    checkpoint_attempt_close(to);
    *to = copy;
}

/* All lists share one allocation, which begins with `members`. */
void checkpoint_attempt_close(struct control_announcement *announcement)
{
    free((void *)(uintptr_t)announcement->members);
    *announcement = (struct control_announcement){.epoch = 0};
}

size_t checkpoint_attempt_find(const struct control_announcement *announcement, uint64_t id)
{
    const uint64_t *found =
            sort_find_id(announcement->members, announcement->members_count, sizeof(id), id);

    return found != NULL ? (size_t)(found - announcement->members) : announcement->members_count;
}

bool checkpoint_attempt_has(const struct control_announcement *announcement, uint64_t id)
{
    return checkpoint_attempt_find(announcement, id) < announcement->members_count;
}

bool checkpoint_attempt_lists(
        const struct control_announcement *announcement, uint64_t id, uint64_t generation)
{
    size_t at = checkpoint_attempt_find(announcement, id);

    return at < announcement->members_count && announcement->generations[at] == generation;
}

bool checkpoint_attempt_is_above(
        const struct control_announcement *a, const struct control_announcement *b)
{
    return a->epoch > b->epoch ||
           (a->epoch == b->epoch && a->leader == b->leader && a->generation == b->generation &&
                   a->attempt > b->attempt);
}

/* --- stages --- */

static void add_stage(struct checkpoint_stages *s, struct bytes stage)
{
    size_t at = 0;

    while (at < s->count && bytes_compare(s->list[at], stage) < 0) {
        at++;
    }
    if (stage.size == 0 || stage.size > SHUFFLE_STAGE_MAX || s->count == CHECKPOINT_STAGES_MAX ||
            (at < s->count && bytes_equal(s->list[at], stage))) {
        return;
    }
    stage.data = memcpy(s->names[s->count], stage.data, stage.size);
    array_insert(s->list, &s->count, at, sizeof(*s->list));
    s->list[at] = stage;
}

void checkpoint_stages_add(struct checkpoint_stages *s, const struct bytes *stages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        add_stage(s, stages[i]);
    }
}
