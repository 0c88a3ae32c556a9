"""native/group_posix.c."""
