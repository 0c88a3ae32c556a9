/* What mesh.c needs from a system. Each over_*.c implements it. Programs are numbered from 1. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The size of the mesh is chosen when it is compiled. */
#ifndef PROGRAMS
#define PROGRAMS 3
#endif

enum {
    RECORD_MAX_BYTES = 1 << 20,
};

/* This begins each record. A system without barriers sends it alone as a barrier. */
struct stamp {
    uint64_t from;
    uint64_t number; /* The number of earlier records from that program. */
};

/* Program N listens on the port $LISTEN_N, and is reached at the port $CONNECT_N. */
void transport_open(unsigned self);
void transport_send(unsigned to, const void *record, size_t size);
void transport_send_barrier(unsigned to, struct stamp stamp);

/* Passes messages to mesh_on_message: all that have arrived, or at least one if `may_wait` is
 * set. */
void transport_receive(bool may_wait);
void transport_close(void);

/* mesh.c provides these. */
void mesh_on_message(const void *message, size_t size);
void mesh_require(bool condition, const char *otherwise);
unsigned mesh_port(const char *variable, unsigned program);
