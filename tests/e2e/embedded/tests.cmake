# The programs of the tests of embedded nodes. Every end-to-end test builds peers_c, and so these.
if(NOT TARGET peers_c OR NOT TARGET libweft_embedded)
    return()
endif()
set(folder ${CMAKE_CURRENT_LIST_DIR})
add_executable(embedded_c tests.c)
set(sources "")
foreach(name host life_cycle visits)
    string(APPEND sources "TEST_SOURCE(${name})\n")
    target_sources(embedded_c PRIVATE ${folder}/${name}.c)
    set_source_files_properties(${folder}/${name}.c PROPERTIES
        COMPILE_DEFINITIONS TEST_FILE="${name}" COMPILE_OPTIONS -Wno-unused-parameter)
endforeach()
file(CONFIGURE OUTPUT embedded_c.inc CONTENT "${sources}")
target_compile_definitions(embedded_c PRIVATE TESTS="embedded_c.inc")
target_include_directories(embedded_c PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(embedded_c PRIVATE test_flags libweft_embedded PkgConfig::CMOCKA)

add_library(embed OBJECT ${folder}/embed.c)
target_link_libraries(embed PUBLIC test_flags libweft_embedded)
add_executable(servant ${folder}/servant.c)
target_link_libraries(servant PRIVATE embed)
add_executable(embedded_example ${PROJECT_SOURCE_DIR}/docs/examples/embedded.c)
target_link_libraries(embedded_example PRIVATE weft_flags libweft_embedded)

# The tests of peers start the nodes that their environment asks for.
target_link_libraries(peers_c PRIVATE embed)
add_dependencies(peers_c embedded_c servant embedded_example)
add_dependencies(bench libweft_embedded)
