/* The settings of an embedded node. They are those of `weft run`, except that no file is read
 * unless it was named, and that three defaults let several nodes share a process. */
#pragma once

#include "conf/conf.h"

/* Reads and checks the settings, as weft_embedded_start describes. Afterwards, node.socket is an
 * absolute path. */
void embedded_settings_read(struct conf *conf, const char *file, const char *const *settings,
        struct conf_report *report);
