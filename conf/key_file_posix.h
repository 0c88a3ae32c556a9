/* Reads secrets from files: the cluster's keys (base/keyring.h has their format), and the
 * token of the admin HTTP server. */
#pragma once

#include "base/keyring.h"
#include "conf/conf.h"

/* Adds the keys of the file `name` in an open directory; AT_FDCWD: a path. ERR_IO:
 * the file cannot be read. ERR_INVALID: it has a mistake or no key, or every user can
 * read it. That is accepted on a read-only mount, where container runtimes put
 * secrets. ERR_NOT_FOUND: there is no such file. The sentence does not repeat the
 * name. */
int key_file_read(int dir_fd, const char *name, struct keyring *ring, struct error *err);

/* Reads a token: one line of visible ASCII characters. Errors are as above. */
int key_file_read_token(const char *name, char token[static CONF_TOKEN_BYTES], struct error *err);
