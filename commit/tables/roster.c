#include "commit/tables/roster.h"

#include <assert.h>

#include "base/array.h"

void commit_roster_read(struct commit_roster *roster, const struct epoch_roster *msg)
{
    assert(msg->voters_count <= CONTROL_VOTERS_MAX);
    assert(msg->leaving_count <= CONTROL_LEAVING_MAX);
    roster->history = msg->history;
    roster->former_history = msg->former_history;
    roster->epoch = msg->epoch;
    roster->voters_count = msg->voters_count;
    roster->leaving_count = msg->leaving_count;
    for (size_t i = 0; i < msg->voters_count; i++) {
        roster->voters[i] = msg->voters[i];
    }
    for (size_t i = 0; i < msg->leaving_count; i++) {
        roster->leaving[i] = msg->leaving[i];
    }
}

void commit_roster_write(const struct commit_roster *roster, struct epoch_roster *msg)
{
    msg->history = roster->history;
    msg->former_history = roster->former_history;
    msg->epoch = roster->epoch;
    msg->voters = roster->voters;
    msg->voters_count = roster->voters_count;
    msg->leaving = roster->leaving;
    msg->leaving_count = roster->leaving_count;
}

const struct control_node *commit_roster_find_voter(const struct commit_roster *roster, uint64_t id)
{
    return array_find_id(roster->voters, roster->voters_count, sizeof(*roster->voters), id);
}

bool commit_roster_has_voter(const struct commit_roster *roster, uint64_t id, uint64_t disk)
{
    const struct control_node *voter = commit_roster_find_voter(roster, id);

    return voter != NULL && voter->disk == disk;
}

bool commit_roster_has_leaving(const struct commit_roster *roster, uint64_t id, uint64_t generation)
{
    const struct control_node *node =
            array_find_id(roster->leaving, roster->leaving_count, sizeof(*node), id);

    return node != NULL && node->generation == generation;
}

bool commit_roster_has_same_voters(const struct commit_roster *a, const struct commit_roster *b)
{
    for (size_t i = 0; i < a->voters_count; i++) {
        if (!commit_roster_has_voter(b, a->voters[i].id, a->voters[i].disk)) {
            return false;
        }
    }
    return a->voters_count == b->voters_count;
}
