"""native/source_posix.c."""
