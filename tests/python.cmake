# The tests that are written in Python: those with real processes, and the checks of the Python
# client, the manual and the layers.

# process_test(NAME SET SECONDS SCRIPT ARGUMENT...): a test that starts nodes.
function(process_test name set seconds script)
    add_test(NAME ${name} ${ONLY_IF_FULL}
        COMMAND ${python} -u ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${ARGN})
    math(EXPR cost "1000 + ${seconds}")
    set_tests_properties(${name} PROPERTIES COST ${cost} SKIP_RETURN_CODE 77
        ENVIRONMENT TESTED_BUILD=${${set}_build})
endfunction()

# script_test(NAME SCRIPT ARGUMENT...): a quick test that needs nothing but Python.
function(script_test name script)
    add_test(NAME ${name} ${ONLY_IF_FULL}
        COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${ARGN})
    label_test(${name} basic)
endfunction()

# Each class of end-to-end tests has clusters of its own and is one test here, so that many of them
# run side by side. They mostly wait, and the longest start first.
if(TARGET weft)
    # What is found may be a script that looks for Python each time, as pyenv's does.
    execute_process(COMMAND ${Python3_EXECUTABLE} -c "import sys; print(sys.executable)"
        OUTPUT_VARIABLE python OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    add_library(suspended MODULE e2e/support/suspended.c) # loaded ahead of sanitizers
    target_compile_options(suspended PRIVATE -Wall -Wextra -Wconversion -Wshadow)
    set(programs weft python suspended)
    if(TARGET libweft)
        foreach(program client collective_member member)
            add_executable(${program} e2e/${program}.c)
            target_compile_definitions(${program} PRIVATE _POSIX_C_SOURCE=200809L)
            target_include_directories(${program} PRIVATE ${PROJECT_SOURCE_DIR}/clients/c)
            target_link_libraries(${program} PRIVATE weft_flags libweft)
            list(APPEND programs ${program})
        endforeach()
        file(GLOB sources CONFIGURE_DEPENDS e2e/peers/c/*.c)
        cmocka_program(peers_c e2e/peers/c ${sources})
        cmocka_program(rare_calls e2e ${CMAKE_CURRENT_SOURCE_DIR}/e2e/rare_calls.c)
        foreach(program peers_c rare_calls)
            target_link_libraries(${program} PRIVATE libweft)
            list(APPEND programs ${program})
        endforeach()
        add_executable(tasks ${PROJECT_SOURCE_DIR}/docs/examples/tasks.c)
        target_include_directories(tasks PRIVATE ${PROJECT_SOURCE_DIR}/clients/c)
        target_link_libraries(tasks PRIVATE test_flags libweft PkgConfig::WEFT_UV)
        list(APPEND programs tasks)
        pkg_check_modules(SQLITE QUIET IMPORTED_TARGET sqlite3)
        if(SQLITE_FOUND)
            add_executable(totals ${PROJECT_SOURCE_DIR}/docs/examples/totals.c)
            target_include_directories(totals PRIVATE ${PROJECT_SOURCE_DIR}/clients/c)
            target_link_libraries(totals PRIVATE weft_flags libweft PkgConfig::SQLITE)
            list(APPEND programs totals)
        endif()
    endif()
    file(GLOB_RECURSE e2e_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/e2e/*_test.py)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${e2e_tests} e2e/basic.txt)
    execute_process(COMMAND ${python} -B -m support.listing
        WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}/e2e
        OUTPUT_VARIABLE listing OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    string(REPLACE "\n" ";" listing "${listing}")
    foreach(line ${listing})
        string(REPLACE "|" ";" fields "${line}")
        list(POP_FRONT fields name set seconds slots labels arguments)
        separate_arguments(labels)
        separate_arguments(arguments)
        process_test(${name} ${set} ${seconds} e2e/run.py ${arguments})
        set_property(TEST ${name} PROPERTY LABELS ${labels})
        set_property(TEST ${name} PROPERTY PROCESSORS ${slots})
        label_test(${name} ${set} TARGETS ${programs})
    endforeach()
endif()

# The readers of a Python batch must return exactly the records that its files contain.
script_test(clients_batch_python unit/clients/batch_test.py)
set_property(TEST clients_batch_python PROPERTY ENVIRONMENT TESTED_BUILD=${basic_build})
label_test(clients_batch_python basic TARGETS python)

# A PostgreSQL worker with a key must pick the right kinds of keys at the right times.
script_test(clients_pick_policy_python unit/clients/pick_policy_test.py)

# ./dev must install only what a command lacks.
script_test(prerequisites install/prerequisites_test.py)

# All packages must have the same version.
script_test(version install/version_test.py)

# The static executable must accept any libsodium that is new enough and passes its own tests.
script_test(static_libsodium static/libsodium_test.py)

# The benchmarks must fail when a result misses its limit.
script_test(bench_verdicts bench/run_test.py)

# The arrows between the folders, and that the test of them can fail.
script_test(layers layers/layers.py ${PROJECT_SOURCE_DIR})
script_test(layers_test layers/layers_test.py)

# Each package of the Python library may import only the packages below it.
script_test(clients_packages_python unit/clients/packages_test.py)

# Each field of a source or sink has one writer, and the test of that can fail.
script_test(owners layers/owners.py ${PROJECT_SOURCE_DIR})
script_test(owners_test layers/owners_test.py)

# The manual's links must resolve, and the names in docs/internals/architecture.md must exist.
script_test(docs docs/pages_test.py)

# The pages that the help and the man page cite must be installed.
script_test(cited_pages docs/cited_pages_test.py)

# The commands on the manual's pages must print what the pages show.
if(TARGET weft AND TARGET libweft)
    file(GLOB_RECURSE pages CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/docs/*.md)
    execute_process(COMMAND ${python} -B ${CMAKE_CURRENT_SOURCE_DIR}/docs/listing.py ${pages}
        OUTPUT_VARIABLE listing OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    string(REPLACE "\n" ";" listing "${listing}")
    foreach(line ${listing})
        string(REPLACE "|" ";" fields "${line}")
        list(POP_FRONT fields name set page tools)
        separate_arguments(tools)
        process_test(${name} ${set} 30 docs/commands_test.py ${${set}_build}/weft ${page})
        label_test(${name} ${set} TARGETS weft libweft python TOOLS ${tools})
    endforeach()
    process_test(docs_reading_order release 300 docs/reading_order_test.py ${release_build}/weft)
    # It needs four minutes alone, and would approach its time limit beside many other tests.
    set_property(TEST docs_reading_order PROPERTY PROCESSORS 6)
    label_test(docs_reading_order release TARGETS weft libweft python
        TOOLS curl duckdb flask nodejs orms postgresql pv readers sqlite3)
endif()

# What the reference's tests assert, and that ours are where the table says.
script_test(interop_reference interop/reference_test.py)
