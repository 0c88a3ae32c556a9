/* The settings of an embedded node. They are those of `weft run`, except that no file is read
 * unless it was named, and that three defaults let several nodes share a process or a machine. */
#pragma once

#include "conf/conf.h"
#include "embedded/weft_embedded.h"

/* Reads and checks the settings, as weft_embedded_start describes. Afterwards, node.socket is an
 * absolute path or an abstract socket, and the configuration borrows the key of the options. */
void embedded_settings_read(
        struct conf *conf, const struct weft_embedded_options *options, struct conf_report *report);
