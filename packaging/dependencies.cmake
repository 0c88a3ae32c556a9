# Finds the system's libraries. If any are missing, one error names all of their packages.
find_package(PkgConfig)
set(missing "")
if(NOT PKG_CONFIG_FOUND)
    list(APPEND missing pkg-config)
endif()

# A cross compiler must not get this machine's libraries. Unless the user has chosen others, it gets
# those that Debian installs for its architecture.
set(package_suffix "")
if(CMAKE_CROSSCOMPILING AND PROJECT_IS_TOP_LEVEL AND CMAKE_LIBRARY_ARCHITECTURE)
    set(root "$ENV{PKG_CONFIG_SYSROOT_DIR}/usr")
    # Debian 12's libzstd.pc names the wrong directory.
    list(APPEND CMAKE_LIBRARY_PATH ${root}/lib/${CMAKE_LIBRARY_ARCHITECTURE})
    if(NOT DEFINED ENV{PKG_CONFIG_LIBDIR} AND NOT DEFINED ENV{PKG_CONFIG})
        set(ENV{PKG_CONFIG_LIBDIR}
            ${root}/lib/${CMAKE_LIBRARY_ARCHITECTURE}/pkgconfig:${root}/share/pkgconfig)
    endif()
    set(suffix_aarch64-linux-gnu :arm64)
    set(suffix_x86_64-linux-gnu :amd64)
    set(package_suffix ${suffix_${CMAKE_LIBRARY_ARCHITECTURE}})
endif()

# weft_describe(NAME MODULE PACKAGE): sets the variables with which the embedded node can contain a
# library. WEFT_NAME_ARCHIVE is its static form, if the system has one. WEFT_NAME_TITLE and the
# files WEFT_NAME_LICENSES make up its notice.
function(weft_describe name module package)
    list(POP_FRONT WEFT_${name}_LINK_LIBRARIES library)
    string(REGEX REPLACE "\\.(so|a)$" "" stem "${library}")
    # Debian 12 calls libuv's archive libuv_a.a.
    foreach(archive ${stem}_a.a ${stem}.a)
        if(IS_ABSOLUTE "${archive}" AND EXISTS "${archive}")
            set(WEFT_${name}_ARCHIVE ${archive} PARENT_SCOPE)
        endif()
    endforeach()
    string(REGEX REPLACE "/lib(64)?(/[^/]+)?/[^/]+$" "/share" share "${library}")
    file(GLOB licenses ${share}/doc/${package}/copyright ${share}/licenses/${module}/*)
    set(WEFT_${name}_LICENSES ${licenses} PARENT_SCOPE)
    set(WEFT_${name}_TITLE "${module} ${WEFT_${name}_VERSION}" PARENT_SCOPE)
endfunction()

# weft_find(NAME MODULE PACKAGE): defines the target PkgConfig::WEFT_NAME for a pkg-config module,
# if that is installed.
macro(weft_find name module package)
    if(PKG_CONFIG_FOUND)
        pkg_check_modules(WEFT_${name} IMPORTED_TARGET ${module})
    endif()
    if(WEFT_${name}_FOUND)
        weft_describe(${name} ${module} ${package})
    endif()
endmacro()

# weft_require(NAME MODULE PACKAGE): also adds the Debian package to `missing` if it is not.
macro(weft_require name module package)
    weft_find(${name} ${module} ${package})
    if(NOT WEFT_${name}_FOUND)
        list(APPEND missing ${package}${package_suffix})
    endif()
endmacro()

weft_require(UV libuv libuv1-dev)
weft_require(INIH inih libinih-dev)
weft_require(BSD libbsd libbsd-dev) # Only its header sys/tree.h is used, so it is not linked.
weft_require(ZSTD libzstd libzstd-dev)
weft_require(XXHASH libxxhash libxxhash-dev)
if(WEFT_LIBRARIES_ONLY AND WEFT_BUNDLED_SODIUM AND EXISTS ${WEFT_BUNDLED_SODIUM}/include)
    add_library(PkgConfig::WEFT_SODIUM INTERFACE IMPORTED)
    target_include_directories(PkgConfig::WEFT_SODIUM INTERFACE ${WEFT_BUNDLED_SODIUM}/include)
    target_link_libraries(PkgConfig::WEFT_SODIUM INTERFACE ${WEFT_BUNDLED_SODIUM}/libsodium.a)
else()
    weft_require(SODIUM libsodium libsodium-dev)
endif()
weft_require(JSONC json-c libjson-c-dev)

# Only the HTTP server needs the last two packages, and an embedded node can do without it. The name
# HTTP_HEADER differs from the static build's WEFT_HTTP, which is linked into the program.
if(WEFT_LIBRARIES_ONLY)
    weft_find(HTTP_HEADER libmicrohttpd libmicrohttpd-dev)
    weft_find(ZLIB zlib zlib1g-dev)
else()
    weft_require(HTTP_HEADER libmicrohttpd libmicrohttpd-dev)
    weft_require(ZLIB zlib zlib1g-dev)
endif()
if(WEFT_HTTP_HEADER_FOUND AND WEFT_ZLIB_FOUND)
    set(WEFT_HAS_HTTP TRUE)
endif()

if(missing)
    list(JOIN missing " " missing)
    message(FATAL_ERROR "Weft needs packages that are not installed. On Debian and Ubuntu, run:\n"
        "  sudo apt-get install ${missing}")
endif()
