"""native/node_posix.c."""
