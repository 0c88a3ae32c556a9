/* Detects an IPv6 address and a port that were written without brackets.
 *
 * The settings `advertise` accept an address without a port, so fd00::1:7741 is valid. It is most
 * likely a mistake for [fd00::1]:7741 if the node is bound to port 7741, and the machine does not
 * have the address fd00::1:7741. */
#pragma once

#include "conf/conf.h"

/* Adds an error to the report for each advertised address that has this form. */
void bare_address_check(const struct conf *conf, struct conf_report *report);
