"""native/storage_posix.c."""
