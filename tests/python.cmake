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
        add_executable(peers_c tests.c)
        set(sources "")
        foreach(name bindings calls limits options tasks)
            string(APPEND sources "TEST_SOURCE(${name})\n")
            target_sources(peers_c PRIVATE e2e/peers/c/${name}.c)
            set_source_files_properties(e2e/peers/c/${name}.c PROPERTIES
                COMPILE_DEFINITIONS TEST_FILE="${name}" COMPILE_OPTIONS -Wno-unused-parameter)
        endforeach()
        file(CONFIGURE OUTPUT peers_c.inc CONTENT "${sources}")
        target_compile_definitions(peers_c PRIVATE TESTS="peers_c.inc")
        add_executable(rare_calls tests.c e2e/rare_calls.c)
        file(CONFIGURE OUTPUT rare_calls.inc CONTENT "TEST_SOURCE(rare_calls)\n")
        target_compile_definitions(rare_calls PRIVATE TESTS="rare_calls.inc" TEST_FILE="rare_calls")
        set_property(SOURCE e2e/rare_calls.c PROPERTY COMPILE_OPTIONS -Wno-unused-parameter)
        foreach(program peers_c rare_calls)
            target_include_directories(${program} PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
            target_link_libraries(${program} PRIVATE test_flags libweft PkgConfig::CMOCKA)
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

# The commands on these pages must print what the pages show. The S3 recipe needs a server,
# so tests/docs/s3_test.py runs it instead.
if(TARGET weft)
    file(GLOB pages CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
        ${PROJECT_SOURCE_DIR}/docs/recipes/*.md)
    foreach(name shell-job postgres-service chained-steps http-endpoint live-log
            orms-and-testing other-languages remote-calls sqlite two-steps)
        list(APPEND pages docs/sources-and-sinks/${name}.md)
    endforeach()
    set(docs_arrays-and-tables_tools readers)
    set(docs_python-peers_tools readers)
    set(docs_shell-job_tools duckdb)
    set(docs_http-endpoint_tools postgresql curl flask)
    set(docs_other-languages_tools curl nodejs)
    set(docs_orms-and-testing_tools postgresql orms)
    set(docs_live-log_tools postgresql)
    set(docs_postgres-service_tools postgresql)
    set(docs_python_tools postgresql)
    set(docs_remote-calls_tools postgresql pv)
    set(docs_two-steps_tools postgresql)
    foreach(page clients/python/README.md docs/reference/kv.md tests/docs/procedures.txt ${pages})
        string(REPLACE /README "" name ${page})
        get_filename_component(name ${name} NAME_WE)
        string(TOLOWER docs_${name} name)
        process_test(${name} extended 30 docs/commands_test.py ${extended_build}/weft
            ${PROJECT_SOURCE_DIR}/${page})
        label_test(${name} extended TARGETS weft python TOOLS sqlite3 ${${name}_tools})
    endforeach()
    if(TARGET libweft)
        process_test(docs_readme basic 30 docs/commands_test.py ${basic_build}/weft
            ${PROJECT_SOURCE_DIR}/README.md)
        label_test(docs_readme basic TARGETS weft libweft python)
        foreach(name peers groupby auctions pagerank)
            process_test(docs_${name} extended 30 docs/commands_test.py ${extended_build}/weft
                ${PROJECT_SOURCE_DIR}/docs/learn/${name}.md)
            label_test(docs_${name} extended TARGETS weft libweft python)
        endforeach()
        process_test(docs_c extended 30 docs/commands_test.py ${extended_build}/weft
            ${PROJECT_SOURCE_DIR}/clients/c/README.md)
        label_test(docs_c extended TARGETS weft libweft)
        process_test(docs_reading_order release 300 docs/reading_order_test.py
            ${release_build}/weft)
        # It needs four minutes alone, and would approach its time limit beside many other tests.
        set_property(TEST docs_reading_order PROPERTY PROCESSORS 6)
        label_test(docs_reading_order release TARGETS weft libweft python
            TOOLS curl duckdb flask nodejs orms postgresql pv readers sqlite3)
    endif()
endif()

# What the reference's tests assert, and that ours are where the table says.
script_test(interop_reference interop/reference_test.py)
