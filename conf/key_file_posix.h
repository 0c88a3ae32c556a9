/* Reads secrets from files: the cluster's keys (base/keyring.h has their format), and the
 * token of the admin HTTP server. */
#pragma once

#include "base/keyring.h"
#include "conf/conf.h"

/* Adds the cluster keys in the file `name` to the ring. As with openat, `name` is relative to
 * `dir_fd`, which may be AT_FDCWD.
 *
 * Returns ERR_NOT_FOUND if the file does not exist, and ERR_IO if it cannot be read. Returns
 * ERR_INVALID if it is malformed or contains no key, and ERR_DENIED if every user can read or write
 * it. Any mode is accepted on a read-only mount, because that is how container runtimes provide
 * secrets. The message does not include the file's name; see key_file_shown_name. */
int key_file_read(int dir_fd, const char *name, struct keyring *ring, struct error *err);

/* Like key_file_read, but reads an open descriptor, such as a pipe, to its end, and does not check
 * its mode. */
int key_file_read_stream(int fd, struct keyring *ring, struct error *err);

/* Reads the keys of a configuration for which conf_has_key is true. The message names the file. */
int key_file_read_configured(const struct conf *conf, struct keyring *ring, struct error *err);

/* Returns the name to print for a file with a secret. That is `name`, unless no such file exists
 * and the name looks like the secret itself. */
const char *key_file_shown_name(const char *name);

/* Adds an error to the report if the configuration has a key that cannot be used. */
void key_file_check(const struct conf *conf, struct conf_report *report);

/* Reads a token, which is one line of visible ASCII characters. Fails like key_file_read. */
int key_file_read_token(const char *name, char token[static CONF_TOKEN_BYTES], struct error *err);
