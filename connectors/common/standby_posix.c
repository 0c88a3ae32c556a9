#include "connectors/common/standby_posix.h"

#include <poll.h>

#include "api/client_posix.h"
#include "clients/c/exactly_once/files/sink_dir_posix.h"
#include "connectors/common/cmd.h"

enum {
    PAUSE_MS = 20,
};

void standby_init(struct standby *s, bool shows_progress, const char *path, uint64_t deadline_ms)
{
    progress_init(&s->progress, shows_progress, false, NULL);
    (void)error_set(&s->reason, 0, SINK_DIR_AWAITED, path);
    s->deadline_ms = deadline_ms;
}

bool standby_pause(struct standby *s)
{
    uint64_t now_ms = client_now_ms();

    if (now_ms >= s->deadline_ms) {
        standby_end(s);
        (void)cmd_fail(CMD_EXIT_TIMED_OUT, "timed out: %s", s->reason.text);
        return false;
    }
    progress_wait(&s->progress, now_ms, bytes_text(s->reason.text));
    progress_tick(&s->progress, now_ms);
    (void)poll(NULL, 0, PAUSE_MS);
    return true;
}

void standby_end(struct standby *s)
{
    progress_clear(&s->progress);
}
