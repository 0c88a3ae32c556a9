/* The checks of a file's content while `weft send` reads it: is it text, intact, and made of lines?
 *
 * The rules are in clients/formats/text.h and clients/formats/magic.h. After an error, the file
 * cannot be sent. */
#pragma once

#include "clients/records/send_input_posix.h"

/* A spool deletes its files, so it checks each one before it sends any of it: it reads enough to
 * know whether the file is text, and all of a compressed file, whose checksum comes last. */
int send_input_content_inspect(struct send_input *f, struct error *err);

/* Other input than a spool's is not deleted, so it is sent even if it is not text. */
void send_input_content_warn(struct send_input *f, struct bytes next, bool is_last);

/* Checks the first bytes of a file before any of its lines is sent. `needs_input` is
 * set if more bytes are needed. */
int send_input_content_check(struct send_input *f, struct error *err);
