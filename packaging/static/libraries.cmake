# The libraries of the static executable, from the sources and roots that packaging/static/build has
# unpacked into WEFT_STATIC. Instead of the libraries' own configuration, which takes longer than
# their compilation, there is one list of what musl has and their sources ask for.
set(has ACCEPT4 ALLOCA_H ARPA_INET_H ATOMIC_BUILTINS ATOMIC_OPS CALLOC CLOCK_GETTIME C_ALIGNOF
    C_VARARRAYS DECL_INFINITY DECL_ISINF DECL_ISNAN DECL_NAN ENDIAN_H EPOLL_CREATE1 EXPLICIT_BZERO
    FCNTL_H GETENTROPY GETPID GETRANDOM GETTIMEOFDAY GMTIME_R INET6 INLINE_ASM INTTYPES_H LIMITS_H
    LINUX_COMPATIBLE_GETRANDOM LINUX_SENDFILE LISTEN_SHUTDOWN LOCALE_H MADVISE MESSAGES MLOCK MMAP
    MPROTECT NANOSLEEP NETDB_H NETINET_IN_H NETINET_TCP_H NET_IF_H OPEN PIPE2_FUNC POLL POLL_H
    POSIX_MEMALIGN PREAD PTHREAD PTHREAD_H PTHREAD_SIGMASK RANDOM REALLOC SEARCH_H SENDMSG SETLOCALE
    SIGNAL_H SNPRINTF SOCK_NONBLOCK STDALIGN_H STDARG_H STDBOOL_H STDDEF_H STDLIB_H STRDUP STRINGS_H
    STRING_H STRNCASECMP SYSCONF SYSLOG_H SYS_IOCTL_H SYS_MMAN_H SYS_PARAM_H SYS_RANDOM_H
    SYS_SELECT_H SYS_SOCKET_H SYS_STAT_H SYS_TIME_H SYS_TYPES_H TIME_H TI_MODE UNISTD_H USELOCALE
    VASPRINTF VSYSLOG WEAK_SYMBOLS WRITEV)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
    list(APPEND has AMD64_ASM AVX_ASM AVX2INTRIN_H AVX512FINTRIN_H AVXINTRIN_H CPUID EMMINTRIN_H
        MMINTRIN_H PMMINTRIN_H SMMINTRIN_H TMMINTRIN_H WMMINTRIN_H)
else()
    list(APPEND has ARMCRYPTO GETAUXVAL SYS_AUXV_H)
endif()
list(TRANSFORM has PREPEND HAVE_)
list(TRANSFORM has APPEND =1)

# library(NAME FOLDER INCLUDE DIR... SOURCES PATTERN... [DEFINE NAME=VALUE...]): the target that
# pkg-config gives to the other builds. The paths begin in the library's folder.
function(library name folder)
    cmake_parse_arguments(ARG "" "" "INCLUDE;SOURCES;DEFINE" ${ARGN})
    list(TRANSFORM ARG_SOURCES PREPEND ${sources}/${folder}/)
    list(TRANSFORM ARG_INCLUDE PREPEND ${sources}/${folder}/)
    file(GLOB files ${ARG_SOURCES})
    string(TOLOWER static_${name} target)
    add_library(${target} STATIC ${files})
    target_include_directories(${target} SYSTEM PUBLIC ${ARG_INCLUDE})
    target_compile_definitions(${target} PRIVATE _GNU_SOURCE ${has} ${ARG_DEFINE})
    target_compile_options(${target} PRIVATE -w -fno-strict-aliasing)
    add_library(PkgConfig::WEFT_${name} ALIAS ${target})
    file(GLOB licenses ${sources}/${folder}/debian/copyright)
    set(WEFT_${name}_ARCHIVE $<TARGET_FILE:${target}> PARENT_SCOPE)
    set(WEFT_${name}_LICENSES ${licenses} PARENT_SCOPE)
    set(WEFT_${name}_TITLE ${folder} PARENT_SCOPE)
endfunction()

enable_language(ASM)
set(sources ${WEFT_STATIC}/sources)

set(unix async core dl epoll fs getaddrinfo getnameinfo linux-core linux-inotify linux-syscalls
    loop loop-watcher pipe poll process procfs-exepath proctitle random-devurandom
    random-getrandom random-sysctl-linux signal stream tcp thread tty udp)
list(TRANSFORM unix REPLACE "(.+)" "src/unix/\\1.c")
library(UV libuv INCLUDE include src SOURCES src/*.c ${unix})

library(INIH inih INCLUDE . SOURCES ini.c)
library(XXHASH libxxhash INCLUDE . SOURCES xxhash.c)

set(sodium ${sources}/libsodium)
file(COPY ${sodium}/builds/msvc/version.h DESTINATION ${sodium}/src/libsodium/include/sodium)
set(folders src/libsodium/*/ src/libsodium/*/*/ src/libsodium/*/*/*/)
list(TRANSFORM folders APPEND *.c OUTPUT_VARIABLE c)
list(TRANSFORM folders APPEND *.S OUTPUT_VARIABLE assembly)
library(SODIUM libsodium INCLUDE src/libsodium/include src/libsodium/include/sodium
    SOURCES ${c} ${assembly} DEFINE CONFIGURED=1 NATIVE_LITTLE_ENDIAN=1)

# The target test_libsodium links libsodium's own known-answer tests of the algorithms that Weft
# uses with the library above, and runs them. Each test compares its output with a file NAME.exp.
# If this machine cannot run the programs, the target only links them.
if(EXISTS ${sodium}/src/libsodium/crypto_aead/aegis128l)
    add_custom_target(test_libsodium)
    foreach(name aead_aegis128l aead_chacha20poly1305 aead_xchacha20poly1305 auth auth3 codecs
            generichash hash kdf scalarmult)
        add_executable(sodium_${name} EXCLUDE_FROM_ALL ${sodium}/test/default/${name}.c)
        target_include_directories(sodium_${name} PRIVATE ${sodium}/test/quirks)
        target_compile_definitions(sodium_${name} PRIVATE
            _GNU_SOURCE TEST_SRCDIR="${sodium}/test/default")
        target_compile_options(sodium_${name} PRIVATE -w)
        target_link_libraries(sodium_${name} PRIVATE static_sodium)
        add_dependencies(test_libsodium sodium_${name})
        if(WEFT_STATIC_RUNNER)
            add_custom_command(TARGET test_libsodium POST_BUILD VERBATIM
                COMMAND ${CMAKE_COMMAND} -E echo "libsodium's test ${name}"
                COMMAND ${WEFT_STATIC_RUNNER} $<TARGET_FILE:sodium_${name}>)
        endif()
    endforeach()
endif()

set(json ${sources}/json-c)
file(WRITE ${json}/config.h "")
file(WRITE ${json}/json_config.h "#define JSON_C_HAVE_INTTYPES_H 1\n")
configure_file(${json}/json.h.cmakein ${json}/json.h)
file(CREATE_LINK . ${json}/json-c SYMBOLIC)
library(JSONC json-c INCLUDE . SOURCES [a-z]*.c
    DEFINE SIZEOF_INT=4 SIZEOF_INT64_T=8 SIZEOF_LONG=8 SIZEOF_LONG_LONG=8
    SIZEOF_SIZE_T=8 SIZEOF_SSIZE_T=8)

set(root ${WEFT_STATIC}/roots/${CMAKE_SYSTEM_PROCESSOR})
foreach(name ZSTD ZLIB)
    add_library(PkgConfig::WEFT_${name} STATIC IMPORTED)
endforeach()
set(archives ${root}/usr/lib/${CMAKE_SYSTEM_PROCESSOR}-linux-gnu)
set_target_properties(PkgConfig::WEFT_ZSTD PROPERTIES IMPORTED_LOCATION ${archives}/libzstd.a)
set_target_properties(PkgConfig::WEFT_ZLIB PROPERTIES IMPORTED_LOCATION ${archives}/libz.a)
set(WEFT_BSD_INCLUDEDIR ${root}/usr/include)

set(WEFT_ZSTD_ARCHIVE ${archives}/libzstd.a)
set(WEFT_ZSTD_LICENSES ${root}/usr/share/doc/libzstd-dev/copyright)
set(WEFT_ZSTD_TITLE libzstd)
set(WEFT_ZLIB_ARCHIVE ${archives}/libz.a)
set(WEFT_ZLIB_LICENSES ${root}/usr/share/doc/zlib1g-dev/copyright)
set(WEFT_ZLIB_TITLE zlib)

# With WEFT_LIBRARIES_ONLY, the result is an embedded node. A user's program must not contain
# libmicrohttpd, so Python's extension loads the system's library, and a static program has no HTTP
# server.
if(WEFT_LIBRARIES_ONLY)
    if(WEFT_PYTHON_HEADERS)
        set(WEFT_HAS_HTTP TRUE)
        set(WEFT_HTTP_HEADER_INCLUDE_DIRS ${sources}/libmicrohttpd/src/include)
    endif()
    return()
endif()

set(WEFT_HAS_HTTP TRUE)
set(http connection daemon internal memorypool mhd_compat mhd_itc mhd_mono_clock mhd_send
    mhd_sockets mhd_str mhd_threads reason_phrase response sysfdsetsize)
list(TRANSFORM http REPLACE "(.+)" "src/microhttpd/\\1.c")
file(WRITE ${sources}/libmicrohttpd/src/include/MHD_config.h "")
library(HTTP libmicrohttpd INCLUDE src/include SOURCES ${http}
    DEFINE EPOLL_SUPPORT=1 MHD_FAVOR_FAST_CODE=1 MHD_USE_GETSOCKNAME=1 MHD_USE_POSIX_THREADS=1
    MHD_USE_SYS_TSEARCH=1 PACKAGE_VERSION="-" _MHD_ITC_EVENTFD=1 _MHD_NORETURN=_Noreturn
    "_MHD_static_inline=static inline")

file(READ ${WEFT_STATIC}/versions WEFT_LIBRARIES)
string(REPLACE "\n" "\\n" WEFT_LIBRARIES "${WEFT_LIBRARIES}")
target_compile_definitions(static_http INTERFACE WEFT_STATIC)

target_sources(static_http PRIVATE packaging/static/string_posix.c)
set_source_files_properties(packaging/static/string_posix.c PROPERTIES
    COMPILE_OPTIONS "-fno-builtin;-fno-stack-protector") # it runs before there is a stack's guard
