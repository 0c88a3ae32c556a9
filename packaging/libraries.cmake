# The libraries that programs link. A project that includes Weft, and one that finds its
# installation, get the same targets:
#
#   weft::client     weft::client_static      libweft
#   weft::embedded   weft::embedded_static    libweft with the embedded node
if(NOT PROJECT_IS_TOP_LEVEL)
    set(only_on_demand EXCLUDE_FROM_ALL)
endif()

# The compiler as a linker, with only those of its options that choose the target.
separate_arguments(target_options UNIX_COMMAND "${CMAKE_C_FLAGS}")
list(FILTER target_options INCLUDE REGEX "^(--target=|--sysroot=|-fuse-ld=|-m|-B.)")
list(FILTER target_options EXCLUDE REGEX "^-mllvm") # It would take the next option as its value.
separate_arguments(compiler_words UNIX_COMMAND "${CMAKE_C_COMPILER_ARG1}")
set(link_for_target ${CMAKE_C_COMPILER} ${compiler_words} ${target_options})
if(CMAKE_C_COMPILER_TARGET AND CMAKE_C_COMPILE_OPTIONS_TARGET)
    list(APPEND link_for_target ${CMAKE_C_COMPILE_OPTIONS_TARGET}${CMAKE_C_COMPILER_TARGET})
endif()

# These two commands link several objects into one, and make all of its symbols local but the public
# functions, so that they cannot collide with a program's own. The data for link-time optimization
# is removed, because only the same version of gcc could read it.
set(link_object ${link_for_target} -r -nostdlib)
set(hide_symbols ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=weft_* --localize-hidden
    --remove-section=.gnu.lto_* --remove-section=.gnu.debuglto_*)

include(packaging/archive.cmake)

# libweft.so consists of the objects that the program has too.
if(NOT WEFT_STATIC)
    add_library(libweft SHARED ${only_on_demand}
        $<TARGET_OBJECTS:weft_clients_c> $<TARGET_OBJECTS:weft_clients_c_adaptors>)
    add_library(weft::client ALIAS libweft)
    add_dependencies(libweft libweft_archive)
    set_target_properties(libweft PROPERTIES OUTPUT_NAME weft LINKER_LANGUAGE C
        VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}
        LINK_DEPENDS ${PROJECT_SOURCE_DIR}/clients/c/libweft.map)
    target_include_directories(libweft INTERFACE ${PROJECT_SOURCE_DIR}/clients/c)
    target_link_libraries(libweft PRIVATE weft_flags weft_api_adaptors weft_base_adaptors)
    # With nodelete, dlclose() cannot unmap the code that the library's threads are running.
    target_link_options(libweft PRIVATE ${WEFT_LINK_WHOLE} LINKER:--as-needed LINKER:-z,nodelete
        LINKER:--version-script=${PROJECT_SOURCE_DIR}/clients/c/libweft.map)
endif()

include(embedded/library.cmake)

if(PROJECT_IS_TOP_LEVEL AND NOT WEFT_STATIC AND NOT SKBUILD)
    include(packaging/install_libraries.cmake)
endif()
