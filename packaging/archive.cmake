# libweft.a, which the target libweft builds along with the shared library.
#
# The archive has a single object, into which the client and the parts of Weft that it uses are
# linked in advance. All symbols but the public functions then become local, so that they cannot
# collide with a program's own. The data for link-time optimization is removed, because only the
# same version of gcc could read it.
set(archive ${PROJECT_BINARY_DIR}/libweft.a)
set(archive_objects $<TARGET_OBJECTS:weft_clients_c> $<TARGET_OBJECTS:weft_clients_c_adaptors>)
set(archive_parts weft_api_adaptors weft_api weft_shuffle weft_conf weft_base_adaptors weft_base)
list(TRANSFORM archive_parts REPLACE "(.+)" "$<TARGET_FILE:\\1>" OUTPUT_VARIABLE archive_files)

weft_compile_with("${WEFT_KEEP_CODE}" base api clients/c shuffle/wire)

# Unused functions are dropped. One of them calls getgrnam, about which each static link would warn.
target_compile_options(weft_api_adaptors PRIVATE -ffunction-sections)

add_custom_command(OUTPUT ${archive} BYPRODUCTS libweft.o
    COMMAND ${CMAKE_C_COMPILER} -r -nostdlib -fno-lto -Wl,--gc-sections,--gc-keep-exported
        -o libweft.o ${archive_objects} ${archive_files}
    COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=weft_* --localize-hidden
        --remove-section=.gnu.lto_* --remove-section=.gnu.debuglto_* libweft.o
    COMMAND ${CMAKE_OBJCOPY} --strip-debug --strip-unneeded-symbol=getgrnam libweft.o
    COMMAND ${CMAKE_AR} rcsD ${archive} libweft.o
    DEPENDS weft_clients_c weft_clients_c_adaptors ${archive_parts}
    COMMAND_EXPAND_LISTS VERBATIM)
add_custom_target(libweft_archive DEPENDS ${archive})
add_dependencies(libweft libweft_archive)
install(FILES ${archive} DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT libweft-dev)
