/* Helpers that are shared by the files that implement node/monitor/answers/report_json.h. */
#pragma once

#include "base/text/build_json.h"

struct node;

/* Adds the result of the health check: `healthy`, `alone`, `reason` and `commit_trouble`. */
void report_add_health(struct json_object *object, const struct node *n);

/* Adds the fields `history`, `proposer`, `proposer_generation`, `voters` and `voters_obstacle`. */
void report_add_voters(struct json_object *object, const struct node *n);

/* Adds the fields that `weft info` shows about checkpoints. */
void report_add_checkpoint(struct json_object *object, const struct node *n);

/* Appends a row for each stage that a local program has used. */
void report_add_stages(struct json_object *array, const struct node *n);
