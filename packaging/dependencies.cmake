# Finds the system's libraries. If any are missing, one error names all of their packages.
find_package(PkgConfig)
set(missing "")
if(NOT PKG_CONFIG_FOUND)
    list(APPEND missing pkg-config)
endif()

# weft_require(NAME MODULE PACKAGE): defines the target PkgConfig::WEFT_NAME for a pkg-config
# module, or adds its Debian package to `missing`.
macro(weft_require name module package)
    if(PKG_CONFIG_FOUND)
        pkg_check_modules(WEFT_${name} IMPORTED_TARGET ${module})
    endif()
    if(NOT WEFT_${name}_FOUND)
        list(APPEND missing ${package})
    endif()
endmacro()

weft_require(UV libuv libuv1-dev)
weft_require(INIH inih libinih-dev)
weft_require(BSD libbsd libbsd-dev) # Only its header sys/tree.h is used, so it is not linked.
weft_require(ZSTD libzstd libzstd-dev)
weft_require(ZLIB zlib zlib1g-dev)
weft_require(XXHASH libxxhash libxxhash-dev)
weft_require(SODIUM libsodium libsodium-dev)
weft_require(JSONC json-c libjson-c-dev)
# The name differs from the static build's WEFT_HTTP, which is linked into the program.
weft_require(HTTP_HEADER libmicrohttpd libmicrohttpd-dev)

if(missing)
    list(JOIN missing " " missing)
    message(FATAL_ERROR "Weft needs packages that are not installed. On Debian and Ubuntu, run:\n"
        "  sudo apt-get install ${missing}")
endif()
