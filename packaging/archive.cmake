# libweft.a, which the target libweft builds along with the shared library.
#
# The archive has a single object, into which the client and the parts of Weft that it uses are
# linked in advance.
set(archive ${PROJECT_BINARY_DIR}/libweft.a)
set(archive_objects $<TARGET_OBJECTS:weft_clients_c> $<TARGET_OBJECTS:weft_clients_c_adaptors>)
set(archive_parts weft_api_adaptors weft_api weft_shuffle weft_conf weft_base_adaptors weft_base)
list(TRANSFORM archive_parts REPLACE "(.+)" "$<TARGET_FILE:\\1>" OUTPUT_VARIABLE archive_files)

weft_compile_with("${WEFT_KEEP_CODE}" base api clients/c shuffle/wire)

add_custom_command(OUTPUT ${archive} BYPRODUCTS libweft.o
    COMMAND ${link_object} -fno-lto -Wl,--gc-sections,--gc-keep-exported
        -o libweft.o ${archive_objects} ${archive_files}
    COMMAND ${hide_symbols} libweft.o
    COMMAND ${CMAKE_OBJCOPY} --strip-debug libweft.o
    COMMAND ${CMAKE_AR} rcsD ${archive} libweft.o
    DEPENDS weft_clients_c weft_clients_c_adaptors ${archive_parts}
    COMMAND_EXPAND_LISTS VERBATIM)
add_custom_target(libweft_archive DEPENDS ${archive})

add_library(libweft_static INTERFACE)
add_library(weft::client_static ALIAS libweft_static)
add_dependencies(libweft_static libweft_archive)
target_include_directories(libweft_static INTERFACE ${PROJECT_SOURCE_DIR}/clients/c)
target_link_libraries(libweft_static INTERFACE ${archive} -lpthread)
