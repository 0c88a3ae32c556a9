# The libraries of the embedded node, which the target libweft_embedded builds:
#
#   libweft-embedded.so   contains the node, and needs libweft.so.
#   libweft-embedded.a    contains the node and libweft. The target libweft_embedded_archive builds
#                         only this file.
#
# Both are made from one object, into which the node is linked and optimized in advance. As in
# packaging/archive.cmake, all of its symbols but the public functions then become local.
if(WEFT_UV_VERSION VERSION_LESS 1.44)
    message(STATUS "The embedded node is left out: it needs libuv 1.44 or later")
    return()
endif()

set(embedded_object ${PROJECT_BINARY_DIR}/libweft-embedded.o)
set(embedded_archive ${PROJECT_BINARY_DIR}/libweft-embedded.a)
weft_folder(embedded ADAPTORS weft_node_adaptors weft_clients_c_adaptors)
set(embedded_parts weft_embedded_adaptors
    weft_node_adaptors weft_node weft_agreement weft_gossip_adaptors weft_gossip
    weft_kv weft_api_adaptors weft_api weft_shuffle_adaptors weft_shuffle weft_conf_adaptors
    weft_conf weft_base_http_adaptors weft_base_adaptors weft_base)
list(TRANSFORM embedded_parts REPLACE "(.+)" "$<TARGET_FILE:\\1>" OUTPUT_VARIABLE embedded_inputs)
set(embedded_libraries UV INIH ZSTD ZLIB XXHASH JSONC)

if(WEFT_BUNDLED_SODIUM)
    # packaging/bundled.cmake explains why the whole archive is needed.
    set(embedded_sodium
        -Wl,--whole-archive ${WEFT_BUNDLED_SODIUM}/libsodium.a -Wl,--no-whole-archive)
else()
    list(APPEND embedded_libraries SODIUM)
endif()
if(WEFT_LINK_WHOLE)
    set(embedded_optimization ${WEFT_LINK_WHOLE} -flinker-output=nolto-rel -fPIC)
endif()

add_custom_command(OUTPUT ${embedded_object}
    COMMAND ${CMAKE_C_COMPILER} -r -nostdlib ${embedded_optimization} -u weft_embedded_start
        -o ${embedded_object}
        "$<FILTER:$<TARGET_OBJECTS:weft_clients_c_adaptors>,INCLUDE,/c/thread_posix>"
        ${embedded_inputs} ${embedded_sodium}
    COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=weft_* --localize-hidden
        --remove-section=.gnu.lto_* --remove-section=.gnu.debuglto_* ${embedded_object}
    DEPENDS weft_clients_c_adaptors ${embedded_parts}
    COMMAND_EXPAND_LISTS VERBATIM)
add_custom_command(OUTPUT ${embedded_archive}
    COMMAND ${CMAKE_COMMAND} -E copy ${archive} ${embedded_archive}
    COMMAND ${CMAKE_AR} rsD ${embedded_archive} ${embedded_object}
    COMMAND ${CMAKE_OBJCOPY} --strip-debug ${embedded_archive}
    DEPENDS ${archive} ${embedded_object} VERBATIM)
add_custom_target(libweft_embedded_archive DEPENDS ${embedded_archive})
add_dependencies(libweft_embedded_archive libweft_archive)

add_library(libweft_embedded SHARED ${embedded_object})
add_dependencies(libweft_embedded libweft_embedded_archive)
set_target_properties(libweft_embedded PROPERTIES OUTPUT_NAME weft-embedded LINKER_LANGUAGE C
    VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR})
target_include_directories(libweft_embedded INTERFACE
    ${PROJECT_SOURCE_DIR}/clients/c ${PROJECT_SOURCE_DIR}/embedded)
target_link_libraries(libweft_embedded PUBLIC libweft PRIVATE weft_flags ${CMAKE_DL_LIBS})
target_link_options(libweft_embedded PRIVATE LINKER:-z,nodelete
    LINKER:--version-script=${PROJECT_SOURCE_DIR}/clients/c/libweft.map)
set(embedded_flags "")
foreach(name ${embedded_libraries})
    target_link_libraries(libweft_embedded PRIVATE PkgConfig::WEFT_${name})
    list(APPEND embedded_flags ${WEFT_${name}_LDFLAGS})
endforeach()
list(JOIN embedded_flags " " embedded_flags)

set(embedded_libdir "\${pcfiledir}/..")
set(embedded_includedir "\${pcfiledir}/${up}${CMAKE_INSTALL_INCLUDEDIR}")
configure_file(embedded/weft-embedded.pc.in weft-embedded.pc @ONLY)
set(embedded_libdir ${PROJECT_BINARY_DIR})
set(embedded_includedir ${PROJECT_SOURCE_DIR}/embedded)
configure_file(embedded/weft-embedded.pc.in weft-embedded-uninstalled.pc @ONLY)

install(TARGETS libweft_embedded LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}
    COMPONENT libweft-embedded0 NAMELINK_COMPONENT libweft-embedded-dev)
install(FILES ${embedded_archive} DESTINATION ${CMAKE_INSTALL_LIBDIR}
    COMPONENT libweft-embedded-dev)
install(FILES embedded/weft_embedded.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}
    COMPONENT libweft-embedded-dev)
install(FILES ${PROJECT_BINARY_DIR}/weft-embedded.pc
    DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT libweft-embedded-dev)
