/* Request parser: the node's side of clients/protocol/request.h. */
#pragma once

#include "base/error.h"
#include "clients/protocol/request.h"

/* Returns ERR_INVALID if the text is not a valid request. In that case, `r` need not be closed. */
int request_parse(struct request *r, struct bytes json, struct error *err);

void request_close(struct request *r);
