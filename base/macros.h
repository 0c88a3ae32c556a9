/* Small macros that ISO C lacks. */
#pragma once

/* The number of elements of an array. The argument must not be a pointer. */
#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* MIN and MAX evaluate an argument twice, so pass no expression that has a side effect or is
 * expensive. <sys/param.h>, which libuv includes, defines equivalent macros. */
#ifndef MIN
#define MIN(a, b) ((a) < (b) ? (a) : (b))
#endif
#ifndef MAX
#define MAX(a, b) ((a) > (b) ? (a) : (b))
#endif
