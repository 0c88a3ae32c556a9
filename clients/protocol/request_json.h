/* Parses the requests of local programs. */
#pragma once

#include "base/error.h"
#include "clients/protocol/request.h"

/* ERR_INVALID if the text is no valid request; then there is nothing to close. */
int request_parse(struct request *r, struct bytes json, struct error *err);

void request_close(struct request *r);
