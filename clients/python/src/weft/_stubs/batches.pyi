"""native/batches_posix.c."""
