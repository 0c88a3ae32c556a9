# The Debian packages: `./dev package`, or cpack in a build directory. Each is a component of
# the installation. packaging/debian/ has the maintainer scripts, which follow debhelper's scripts.
set(debian ${PROJECT_SOURCE_DIR}/packaging/debian)

set(CPACK_GENERATOR DEB)
set(CPACK_SET_DESTDIR ON)
set(CPACK_INSTALL_PREFIX /usr)
set(CPACK_STRIP_FILES ON)
set(CPACK_PRE_BUILD_SCRIPTS ${debian}/before_packing.cmake)

set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "") # each component has its own
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL weft libweft0 libweft-dev)
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_MAINTAINER "Weft authors <weft@weft.invalid>")
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)

set(CPACK_DEBIAN_WEFT_PACKAGE_NAME weft)
set(CPACK_DEBIAN_WEFT_PACKAGE_SECTION net)
set(CPACK_DEBIAN_WEFT_PACKAGE_DEPENDS "adduser, libmicrohttpd12") # which it loads itself
set(CPACK_DEBIAN_WEFT_DESCRIPTION
"distributes records across machines by key, exactly once
Weft runs next to your program on every machine. It sends each record to the
machine that owns its key, and can deliver each record exactly once, even when
processes crash. Nodes discover each other by gossip, so there is no broker or
coordinator to operate.")
set(CPACK_DEBIAN_WEFT_PACKAGE_CONTROL_EXTRA
    ${debian}/postinst ${debian}/prerm ${debian}/postrm)

set(CPACK_DEBIAN_LIBWEFT0_PACKAGE_NAME libweft0)
set(CPACK_DEBIAN_LIBWEFT0_PACKAGE_SECTION libs)
set(CPACK_DEBIAN_LIBWEFT0_PACKAGE_CONTROL_EXTRA ${debian}/libweft0/triggers)
set(CPACK_DEBIAN_LIBWEFT0_DESCRIPTION
"library for programs that use a Weft node
With this library, a C program sends and receives records, reads and writes
KV entries, and lists the members of a cluster through its local node.")
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS_POLICY ">=")

set(CPACK_DEBIAN_LIBWEFT-DEV_PACKAGE_NAME libweft-dev)
set(CPACK_DEBIAN_LIBWEFT-DEV_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_LIBWEFT-DEV_DESCRIPTION
"library for programs that use a Weft node, development files
This package contains the headers, which document all functions, the static
library, and files for pkg-config and CMake.")
set(CPACK_COMPONENT_LIBWEFT-DEV_DEPENDS libweft0)
set(CPACK_DEBIAN_ENABLE_COMPONENT_DEPENDS ON)

if(TARGET libweft_embedded)
    list(APPEND CPACK_COMPONENTS_ALL libweft-embedded0 libweft-embedded-dev)
    set(CPACK_WEFT_EMBEDDED_NOTICES ${PROJECT_BINARY_DIR}/libweft-embedded.txt)
endif()
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED0_PACKAGE_NAME libweft-embedded0)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED0_PACKAGE_SECTION libs)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED0_PACKAGE_SUGGESTS libmicrohttpd12)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED0_PACKAGE_CONTROL_EXTRA ${debian}/libweft0/triggers)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED0_DESCRIPTION
"library that runs a Weft node inside a program
With this library, a C program is itself a member of a Weft cluster, and needs
no separate node.")
set(CPACK_COMPONENT_LIBWEFT-EMBEDDED0_DEPENDS libweft0)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS_PRIVATE_DIRS ${PROJECT_BINARY_DIR}) # It has libweft.so.

set(CPACK_DEBIAN_LIBWEFT-EMBEDDED-DEV_PACKAGE_NAME libweft-embedded-dev)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED-DEV_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_LIBWEFT-EMBEDDED-DEV_DESCRIPTION
"library that runs a Weft node inside a program, development files
This package contains the header, a pkg-config file, and the static library,
which includes all the libraries that the node uses.")
set(CPACK_COMPONENT_LIBWEFT-EMBEDDED-DEV_DEPENDS libweft-embedded0 libweft-dev)

# The Python library is only part of its package, for which the target `python` must be built.
if(TARGET weft_python AND python_suffix STREQUAL .abi3.so)
    list(APPEND CPACK_COMPONENTS_ALL python3-weft)
endif()
set(CPACK_DEBIAN_PYTHON3-WEFT_PACKAGE_NAME python3-weft)
set(CPACK_DEBIAN_PYTHON3-WEFT_PACKAGE_SECTION python)
set(CPACK_DEBIAN_PYTHON3-WEFT_PACKAGE_DEPENDS "python3 (>= 3.9)")
set(CPACK_DEBIAN_PYTHON3-WEFT_PACKAGE_SUGGESTS libmicrohttpd12)
set(CPACK_DEBIAN_PYTHON3-WEFT_PACKAGE_CONTROL_EXTRA
    ${debian}/python3-weft/postinst ${debian}/python3-weft/prerm)
set(CPACK_DEBIAN_PYTHON3-WEFT_DESCRIPTION
"Python library for programs that use or contain a Weft node
With this library, a Python program sends and receives records, reads and
writes KV entries, and lists the members of a cluster. It uses the local node,
or starts a node in its own process.")
include(CPack)
