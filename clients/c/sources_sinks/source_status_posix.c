#include "clients/c/sources_sinks/source_status_posix.h"

#include <stdio.h>

#include "clients/c/stream_posix.h"

void source_status_init(struct source_status *status, const char *stage, const char *name)
{
    *status = (struct source_status){.is_enabled = false};
    (void)snprintf(status->stage, sizeof(status->stage), "%s", stage == NULL ? "" : stage);
    (void)snprintf(status->name, sizeof(status->name), "%s", name == NULL ? "" : name);
}

void source_status_enable(struct source_status *status, const char *socket)
{
    (void)snprintf(status->socket, sizeof(status->socket), "%s", socket == NULL ? "" : socket);
    status->is_enabled = true;
}

static void report(
        const struct source_status *status, enum request_source_state state, const char *error)
{
    struct client client;

    if (stream_connect(&client, status->socket[0] == '\0' ? NULL : status->socket, NULL) == 0) {
        client_call(&client, &(struct request){.command = REQUEST_SOURCE_STATUS,
                                     .stage = bytes_text(status->stage),
                                     .name = bytes_text(status->name),
                                     .source = {state, status->run, bytes_text(error)}});
        client_flush(&client);
    }
    client_close(&client);
}

void source_status_running(struct source_status *status)
{
    if (status->is_enabled && status->name[0] != '\0' && status->run == 0) {
        status->run = client_now_ms() + 1; /* A name is not granted twice in a millisecond. */
        report(status, REQUEST_SOURCE_RUNNING, "");
    }
}

void source_status_trouble(const struct source_status *status, bool is_loss, const char *text)
{
    if (status->is_enabled) {
        report(status, is_loss ? REQUEST_SOURCE_LOSING : REQUEST_SOURCE_WAITING, text);
    }
}

void source_status_end(struct source_status *status, const char *error)
{
    if (!status->is_enabled) {
        return;
    }
    status->is_enabled = false;
    if (error != NULL) {
        report(status, REQUEST_SOURCE_FAILED, error);
    } else if (status->run != 0) {
        report(status, REQUEST_SOURCE_STOPPED, "");
    }
}
