# The tests that are written in Python: those with real processes, and the checks of the Python
# client, the manual and the layers.

# Each class of end-to-end tests has clusters of its own and is one test here, so that many of them
# run side by side. They mostly wait, and the longest start first.
if(TARGET weft)
    # What is found may be a script that looks for Python each time, as pyenv's does.
    execute_process(COMMAND ${Python3_EXECUTABLE} -c "import sys; print(sys.executable)"
        OUTPUT_VARIABLE python OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    set(WEFT_TESTED $<TARGET_FILE:weft> CACHE STRING
        "The program of the end-to-end tests: a file called weft, as the static executable")
    add_library(suspended MODULE e2e/support/suspended.c) # loaded ahead of sanitizers
    target_compile_options(suspended PRIVATE -Wall -Wextra -Wconversion -Wshadow)
    set(programs weft suspended)
    if(TARGET libweft)
        add_executable(client e2e/client.c)
        set_target_properties(client PROPERTIES C_STANDARD 11 C_EXTENSIONS OFF)
        target_compile_definitions(client PRIVATE _POSIX_C_SOURCE=200809L)
        target_include_directories(client PRIVATE ${PROJECT_SOURCE_DIR}/clients/c)
        target_link_libraries(client PRIVATE weft_flags libweft)
        list(APPEND programs client)
        pkg_check_modules(SQLITE QUIET IMPORTED_TARGET sqlite3)
        if(SQLITE_FOUND)
            add_executable(totals ${PROJECT_SOURCE_DIR}/docs/examples/totals.c)
            set_target_properties(totals PROPERTIES C_STANDARD 11 C_EXTENSIONS OFF)
            target_include_directories(totals PRIVATE ${PROJECT_SOURCE_DIR}/clients/c)
            target_link_libraries(totals PRIVATE weft_flags libweft PkgConfig::SQLITE)
            list(APPEND programs totals)
        endif()
    endif()
    file(GLOB_RECURSE e2e_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/e2e/*_test.py)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${e2e_tests})
    execute_process(COMMAND ${python} -B -m support.listing
        WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR}/e2e
        OUTPUT_VARIABLE listing OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    string(REPLACE "\n" ";" listing "${listing}")
    foreach(line ${listing})
        string(REPLACE "|" ";" fields "${line}")
        list(POP_FRONT fields name seconds labels arguments)
        separate_arguments(labels)
        separate_arguments(arguments)
        math(EXPR cost "1000 + ${seconds}")
        add_test(NAME ${name}
            COMMAND ${python} -u ${CMAKE_CURRENT_SOURCE_DIR}/e2e/run.py ${arguments})
        set_tests_properties(${name} PROPERTIES COST ${cost} TIMEOUT 600 SKIP_RETURN_CODE 77
            LABELS "${labels}" ENVIRONMENT "WEFT=${WEFT_TESTED};TESTED_BUILD=${PROJECT_BINARY_DIR}")
        test_uses(${name} TARGETS ${programs})
    endforeach()
endif()

# The Python client must take the same steps as the C core of a committing sink.
add_test(NAME clients_lifecycle_replay_python COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/unit/clients/lifecycle/replay_test.py)

# The readers of a Python batch must return exactly the records that its files contain.
add_test(NAME clients_batch_python COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/unit/clients/batch_test.py)

# The arrows between the folders, and that the test of them can fail.
add_test(NAME layers COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/layers/layers.py ${PROJECT_SOURCE_DIR})
add_test(NAME layers_test COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/layers/layers_test.py)

# Each field of a source or sink has one writer, and the test of that can fail.
add_test(NAME owners COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/layers/owners.py ${PROJECT_SOURCE_DIR})
add_test(NAME owners_test COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/layers/owners_test.py)

# The manual's links must resolve, and the names in docs/internals/architecture.md must exist.
add_test(NAME docs COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/docs/pages_test.py)

# The commands on these pages must print what the pages show. The README of the recipes has no
# commands, and the S3 recipe needs a server, so tests/docs/s3_test.py runs it instead.
if(TARGET weft)
    file(GLOB recipes CONFIGURE_DEPENDS RELATIVE ${PROJECT_SOURCE_DIR}
        ${PROJECT_SOURCE_DIR}/docs/recipes/*.md)
    list(REMOVE_ITEM recipes docs/recipes/README.md docs/recipes/s3.md)
    foreach(page README.md clients/python/README.md docs/learn/tutorial.md
            docs/operate/procedures.md ${recipes})
        string(REPLACE /README "" name ${page})
        get_filename_component(name ${name} NAME_WE)
        string(TOLOWER docs_${name} name)
        add_test(NAME ${name} COMMAND ${python} -B ${CMAKE_CURRENT_SOURCE_DIR}/docs/commands_test.py
            ${WEFT_TESTED} ${PROJECT_SOURCE_DIR}/${page})
        set_tests_properties(${name} PROPERTIES COST 1000 TIMEOUT 600 SKIP_RETURN_CODE 77)
        test_uses(${name} TARGETS weft TOOLS sqlite3)
    endforeach()
    test_uses(docs_duckdb TOOLS duckdb)
    test_uses(docs_http-endpoint TOOLS postgresql curl)
    test_uses(docs_live-log TOOLS postgresql)
    test_uses(docs_postgres-service TOOLS postgresql)
    test_uses(docs_python TOOLS postgresql)
endif()

# What the reference's tests assert, and that ours are where the table says.
add_test(NAME interop_reference COMMAND Python3::Interpreter -B
    ${CMAKE_CURRENT_SOURCE_DIR}/interop/reference_test.py)
