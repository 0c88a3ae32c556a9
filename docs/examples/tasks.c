/* Three peers shuffle numbers on libuv's event loop. Each peer has a sending task and a
 * receiving task. Neither task ever blocks the loop, or waits for the other.
 *
 *     cc tasks.c -o tasks -lweft -luv
 *     weft dev -- ./tasks
 */
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <uv.h>
#include <weft.h>

enum {
    PEERS = 3,
    NUMBERS = 1000000,
    CALLS_PER_TURN = 1000, /* A task that never has to wait lets the loop run after so many. */
};

/* libuv runs an active idle handle in each pass of its loop, so that handle schedules a task. */
struct task {
    uv_idle_t idle;
    struct weft_peers *peers;
    int (*step)(struct task *task); /* Makes the task's next call, or is NULL when it is done. */
    struct job *job;
};

struct job {
    uv_poll_t poll;
    struct weft_peers *peers;
    struct task sender;
    struct task receiver;
    uint64_t nodes[PEERS];
    uint64_t sent;
    uint64_t received;
    int barriers;
};

static void schedule(void *context);

/* --- the steps, each of which advances only if its call has succeeded --- */

static int flush(struct task *task)
{
    int rc = weft_peers_flush(task->peers);

    if (rc == WEFT_OK) {
        task->step = NULL;
    }
    return rc;
}

static int send_barrier(struct task *task)
{
    const struct weft_barrier barrier = {.checkpoint = 1};
    int rc = weft_peers_fan_out_barrier(task->peers, task->job->nodes, PEERS, &barrier, NULL);

    if (rc == WEFT_OK) {
        task->step = flush;
    }
    return rc;
}

static int send_number(struct task *task)
{
    struct job *job = task->job;
    uint64_t owner = weft_peers_owner(job->nodes, PEERS, &job->sent, sizeof(job->sent));
    int rc = weft_peers_send_to(task->peers, owner, &job->sent, sizeof(job->sent));

    if (rc == WEFT_OK && ++job->sent == NUMBERS) {
        task->step = send_barrier;
    }
    return rc;
}

static int await_peers(struct task *task)
{
    size_t count;
    int rc = weft_peers_list(task->peers, PEERS, task->job->nodes, PEERS, &count);

    if (rc == WEFT_OK) {
        task->step = send_number;
        schedule(&task->job->receiver);
    }
    return rc;
}

static bool is_listed(const struct job *job, uint64_t node)
{
    for (size_t i = 0; i < PEERS; i++) {
        if (job->nodes[i] == node) {
            return true;
        }
    }
    return false;
}

static int receive(struct task *task)
{
    struct weft_message message;
    int rc = weft_peers_recv(task->peers, &message);

    if (rc != WEFT_OK) {
        return rc;
    }
    if (!is_listed(task->job, message.from)) {
        fprintf(stderr, "node %" PRIu64 " is not part of this job\n", message.from);
        exit(1);
    }
    if (message.kind == WEFT_MESSAGE_RECORD) {
        task->job->received++;
    } else if (message.kind == WEFT_MESSAGE_BARRIER && ++task->job->barriers == PEERS) {
        task->step = NULL;
    } else if (message.kind == WEFT_MESSAGE_LOST) {
        fprintf(stderr, "node %" PRIu64 " was lost\n", message.from);
        exit(1);
    }
    return WEFT_OK;
}

/* --- the event loop --- */

static void run_task(uv_idle_t *idle)
{
    struct task *task = idle->data;
    struct job *job = task->job;
    int rc = WEFT_OK;

    for (int calls = 0; calls < CALLS_PER_TURN && rc == WEFT_OK && task->step != NULL; calls++) {
        rc = task->step(task);
    }
    if (rc != WEFT_OK && rc != WEFT_PENDING) {
        fprintf(stderr, "%s\n", weft_peers_error(task->peers));
        exit(1);
    }
    if (rc == WEFT_PENDING || task->step == NULL) {
        uv_idle_stop(idle);
    }
    if (job->sender.step == NULL && job->receiver.step == NULL) {
        uv_poll_stop(&job->poll);
    }
}

/* Weft calls this when the task should repeat its pending call. */
static void schedule(void *context)
{
    struct task *task = context;

    uv_idle_start(&task->idle, run_task);
}

static void serve(uv_poll_t *poll, int status, int events)
{
    struct job *job = poll->data;

    (void)status;
    (void)events;
    weft_peers_serve(job->peers);
}

static void open_task(struct job *job, struct task *task, int (*step)(struct task *task))
{
    *task = (struct task){.step = step, .job = job};
    task->peers = weft_peers_open_task(job->peers, schedule, task);
    uv_idle_init(uv_default_loop(), &task->idle);
    task->idle.data = task;
}

int main(void)
{
    struct job job = {.peers = weft_peers_open(NULL, "numbers")};

    if (uv_poll_init(uv_default_loop(), &job.poll, weft_peers_serve(job.peers).fd) != 0) {
        fprintf(stderr, "%s\n", weft_peers_error(job.peers));
        return 1;
    }
    job.poll.data = &job;
    uv_poll_start(&job.poll, UV_READABLE, serve);
    open_task(&job, &job.sender, await_peers);
    open_task(&job, &job.receiver, receive);
    schedule(&job.sender); /* It starts the receiver once it knows the nodes. */
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);

    printf("received %" PRIu64 " numbers\n", job.received);
    weft_peers_close(job.sender.peers);
    weft_peers_close(job.receiver.peers);
    weft_peers_close(job.peers);
    return 0;
}
