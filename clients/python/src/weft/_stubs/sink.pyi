"""native/sink_posix.c."""
