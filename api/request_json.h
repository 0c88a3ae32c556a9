/* Request parser: the node's side of api/request.h. */
#pragma once

#include "api/request.h"
#include "base/error.h"

/* Returns ERR_INVALID if the text is not a valid request. In that case, `r` need not be closed. */
int request_parse(struct request *r, struct bytes json, struct error *err);

void request_close(struct request *r);

struct json_object;

/* Reads the fields of a sink's report, or returns ERR_INVALID. The texts are borrowed from
 * `object`. */
int request_read_report(
        struct request_report *report, struct json_object *object, struct error *err);
