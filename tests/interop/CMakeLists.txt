# Weft's half of the programs that are compared with real chitchat nodes in
# virtual time; ./dev builds and runs them. `interop_tools` is all of them.
add_custom_target(interop_tools)

add_executable(interop_twin twin/twin.c twin/twin_print.c)
target_compile_definitions(interop_twin PRIVATE _POSIX_C_SOURCE=200809L)
target_link_libraries(interop_twin PRIVATE weft_flags weft_gossip)
target_link_options(interop_twin PRIVATE ${WEFT_LINK_WHOLE})
add_dependencies(interop_tools interop_twin)

add_executable(interop_model model/model.c)
target_link_libraries(interop_model PRIVATE weft_flags sim_harness)
target_link_options(interop_model PRIVATE ${WEFT_LINK_WHOLE})
add_dependencies(interop_tools interop_model)
