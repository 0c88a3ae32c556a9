#include "clients/c/outcome_posix.h"

#include "clients/c/stream_posix.h"

int outcome_request(struct client *client, const struct commit_file *file, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err)
{
    client_call(client,
            &(struct request){
                    .command = REQUEST_OUTCOME, .epoch = file->epoch, .checkpoint = file->cut_id});
    return client_wait_answer(client, deadline_ms, answer, err);
}

enum outcome outcome_ask(const char *socket, const struct commit_file *file, uint64_t timeout_ms)
{
    enum outcome outcome = OUTCOME_PENDING;
    struct client_answer answer;
    struct client client;

    if (stream_connect(&client, socket, NULL) != 0) {
        return outcome;
    }
    if (outcome_request(&client, file, client_now_ms() + timeout_ms, &answer, NULL) == 0) {
        outcome = outcome_read(answer.json, file->epoch);
    }
    client_close(&client);
    return outcome;
}
