# The programs of the tests of embedded nodes. Every end-to-end test builds peers_c, and so these.
if(NOT TARGET peers_c OR NOT TARGET libweft_embedded)
    return()
endif()
set(folder ${CMAKE_CURRENT_LIST_DIR})
file(GLOB sources CONFIGURE_DEPENDS ${folder}/*.c)
list(FILTER sources EXCLUDE REGEX "/(embed|servant)\\.c$")
cmocka_program(embedded_c e2e/embedded ${sources})
target_link_libraries(embedded_c PRIVATE libweft_embedded)

add_library(embed OBJECT ${folder}/embed.c)
target_link_libraries(embed PUBLIC test_flags libweft_embedded)
add_executable(servant ${folder}/servant.c)
target_link_libraries(servant PRIVATE embed)
add_executable(embedded_example ${PROJECT_SOURCE_DIR}/docs/examples/embedded.c)
target_link_libraries(embedded_example PRIVATE weft_flags libweft_embedded)

# The tests of peers and the members of groups start the nodes that their environment asks for.
target_link_libraries(peers_c PRIVATE embed)
target_link_libraries(member PRIVATE embed)
add_dependencies(peers_c embedded_c servant embedded_example)
add_dependencies(bench libweft_embedded)
