# The target weft_bundled, which is the program with the libsodium that packaging/libsodium has
# built in the directory WEFT_BUNDLED_SODIUM. It is written to bundled/weft, and is installed
# instead of the target weft. That target still loads the system's libsodium, which tests replace
# with LD_PRELOAD.
#
# Both programs are linked from the same libraries of ours, which are compiled with the system's
# headers. Later versions of libsodium have kept the functions and structs that Weft uses.
set(sodium_archive ${WEFT_BUNDLED_SODIUM}/libsodium.a)
if(NOT EXISTS ${sodium_archive})
    message(FATAL_ERROR "There is no ${sodium_archive}. Build it with packaging/libsodium, or "
        "use the system's library with -DWEFT_BUNDLED_SODIUM=")
endif()
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${WEFT_BUNDLED_SODIUM}/version)
file(STRINGS ${WEFT_BUNDLED_SODIUM}/version sodium_version)

set(notices "\
This executable contains Weft and libsodium. It also uses the system's shared libraries,
${system_libraries_notice}")
add_notice(Weft ${PROJECT_SOURCE_DIR}/LICENSE)
add_notice("libsodium ${sodium_version}" ${WEFT_BUNDLED_SODIUM}/copyright)
add_notice("sys/tree.h of libbsd" ${PROJECT_BINARY_DIR}/tree-license.txt)
write_notices(bundled/NOTICES.txt)
weft_embed(bundled/NOTICES.txt ${PROJECT_BINARY_DIR}/bundled/NOTICES.txt)

# The whole archive is linked, because the references to AEGIS are weak, and a weak reference takes
# no member out of an archive. The system's libsodium, which follows on the command line, then
# provides nothing, and --as-needed drops it. Hiding the archive's symbols keeps it apart from any
# libsodium that another library loads.
weft_program(weft_bundled "$<LINK_LIBRARY:WHOLE_ARCHIVE,${sodium_archive}>")
target_link_options(weft_bundled PRIVATE LINKER:--as-needed LINKER:--exclude-libs=libsodium.a)
target_compile_definitions(weft_bundled PRIVATE WEFT_BUNDLED_SODIUM="${sodium_version}")
set_target_properties(weft_bundled PROPERTIES OUTPUT_NAME weft RUNTIME_OUTPUT_DIRECTORY bundled)

# packaging/debian/before_packing.cmake adds the notice to the package's copyright file.
set(CPACK_WEFT_BUNDLED_SODIUM ${WEFT_BUNDLED_SODIUM})
