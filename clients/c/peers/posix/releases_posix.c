#include "clients/c/peers/posix/releases_posix.h"

#include <errno.h>

#include "clients/c/thread_posix.h"

void releases_init(struct releases *r, pthread_mutex_t *mutex, struct peer_returns *returns)
{
    *r = (struct releases){.mutex = mutex, .returns = returns};
    ring_init(&r->batches);
    thread_init_condition(&r->batch_ended);
}

void releases_close(struct releases *r)
{
    (void)pthread_cond_destroy(&r->batch_ended);
}

void releases_begin(struct releases *r, struct releases_batch *batch)
{
    batch->frames = peer_lent_take_returned(r->returns);
    if (batch->frames != NULL) {
        batch->number = ++r->last_number;
        ring_append(&r->batches, &batch->link);
    }
}

void releases_run(struct releases *r, struct releases_batch *batch)
{
    int kind = errno;

    if (batch->frames == NULL) {
        return;
    }
    peer_lent_release(batch->frames);
    (void)pthread_mutex_lock(r->mutex);
    ring_remove(&batch->link);
    (void)pthread_cond_broadcast(&r->batch_ended);
    (void)pthread_mutex_unlock(r->mutex);
    errno = kind;
}

static bool has_batch_up_to(const struct releases *r, uint64_t number)
{
    return !ring_is_empty(&r->batches) &&
           RING_ITEM(r->batches.next, releases_batch, link)->number <= number;
}

void releases_finish(struct releases *r)
{
    struct releases_batch batch;
    uint64_t number;

    (void)pthread_mutex_lock(r->mutex);
    number = r->last_number;
    releases_begin(r, &batch);
    while (has_batch_up_to(r, number)) {
        (void)pthread_cond_wait(&r->batch_ended, r->mutex);
    }
    (void)pthread_mutex_unlock(r->mutex);
    releases_run(r, &batch);
}
