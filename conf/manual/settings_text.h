/* The table of settings as documents. */
#pragma once

#include <stdio.h>

/* Prints the sample file: every setting with its help, bounds and default, each
 * commented out by a semicolon. */
void settings_print_sample(FILE *out);

/* Prints the lists of the section SETTINGS of the manual page, in mdoc. */
void settings_print_manual(FILE *out);
