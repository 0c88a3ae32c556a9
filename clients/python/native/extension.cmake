# The target `python` builds Python's extension. It goes into python/weft in the build directory,
# beside links to the library's modules, so that directory can be put on PYTHONPATH. No other target
# needs Python. ../setup.py and packaging/static/wheels build the same sources.

# The interpreter is asked for its headers, because CMake may be older than this release of Python.
# The file's suffix depends on whether stable_abi_posix.h can use the stable ABI.
find_package(Python3 3.9 QUIET COMPONENTS Interpreter)
set(python_headers "")
if(Python3_FOUND)
    execute_process(COMMAND ${Python3_EXECUTABLE} -c [[
import sys, sysconfig
print(sysconfig.get_path("include"), end=";")
is_stable = sys.version_info >= (3, 11) and "t" not in sys.abiflags
print(".abi3.so" if is_stable else sysconfig.get_config_var("EXT_SUFFIX"), end="")]]
        OUTPUT_VARIABLE answer COMMAND_ERROR_IS_FATAL ANY)
    list(POP_FRONT answer python_headers python_suffix)
endif()
if(NOT EXISTS "${python_headers}/Python.h")
    string(CONCAT reason "Weft's Python library needs Python 3.9 or later, with its headers. "
        "On Debian and Ubuntu, run: sudo apt-get install python3-dev")
    if(SKBUILD)
        message(FATAL_ERROR ${reason})
    endif()
    add_custom_target(python VERBATIM
        COMMAND ${CMAKE_COMMAND} -E echo ${reason} COMMAND ${CMAKE_COMMAND} -E false)
    return()
endif()

set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
    ${CMAKE_CURRENT_LIST_DIR}/sources.txt)
file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/sources.txt patterns)
file(GLOB sources CONFIGURE_DEPENDS ${patterns})
add_library(weft_python MODULE EXCLUDE_FROM_ALL ${sources})
add_custom_target(python)
add_dependencies(python weft_python)
set_target_properties(weft_python PROPERTIES PREFIX "" OUTPUT_NAME _native SUFFIX ${python_suffix}
    LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/python/weft)
target_compile_definitions(weft_python PRIVATE _POSIX_C_SOURCE=200809L _DEFAULT_SOURCE)
target_include_directories(weft_python PRIVATE ${PROJECT_SOURCE_DIR} ${WEFT_XXHASH_INCLUDE_DIRS})
target_include_directories(weft_python SYSTEM PRIVATE ${python_headers})
target_link_options(weft_python PRIVATE ${WEFT_LINK_WHOLE} LINKER:--gc-sections
    LINKER:--version-script=${CMAKE_CURRENT_LIST_DIR}/exports.map)
# An ordinary Python cannot load a module that needs the sanitizers.
if(NOT WEFT_SANITIZE)
    target_link_libraries(weft_python PRIVATE weft_flags)
endif()

if(SKBUILD)
    install(TARGETS weft_python LIBRARY DESTINATION weft)
    return()
endif()
file(GLOB modules CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/clients/python/src/weft/*.py
    ${PROJECT_SOURCE_DIR}/clients/python/src/weft/*/__init__.py)
list(TRANSFORM modules REPLACE "(/src/weft/[^/]+)/__init__.py$" "\\1")
file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/python/weft)
foreach(module ${modules})
    get_filename_component(name ${module} NAME)
    file(CREATE_LINK ${module} ${PROJECT_BINARY_DIR}/python/weft/${name} SYMBOLIC)
endforeach()
