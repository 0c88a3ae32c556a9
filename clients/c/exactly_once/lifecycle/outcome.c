#include "clients/c/exactly_once/lifecycle/outcome.h"

#include "api/fields.h"

enum outcome outcome_read(struct bytes json, uint64_t epoch)
{
    struct bytes outcome = fields_find(json, "outcome");
    uint64_t decided;

    if (bytes_equal_text(outcome, "\"committed\"")) {
        return OUTCOME_COMMITTED;
    }
    if (bytes_equal_text(outcome, "\"aborted\"")) {
        return OUTCOME_ABORTED;
    }
    return fields_digits(json, "decided", &decided) && epoch <= decided ? OUTCOME_FORGOTTEN
                                                                        : OUTCOME_PENDING;
}

bool outcome_read_node(struct bytes json, struct outcome_node *node)
{
    *node = (struct outcome_node){
            .can_share = bytes_equal_text(fields_find(json, "sinks"), "\"shared\""),
            .has_partitions = bytes_equal_text(fields_find(json, "partitions"), "true"),
    };
    (void)fields_digits(json, "level", &node->level);
    node->has_decided = fields_digits(json, "decided", &node->decided);
    return fields_digits(json, "node", &node->id);
}
