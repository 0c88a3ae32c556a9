# The target `python` builds Python's optional extension, or nothing if Python's headers are
# missing. It goes into python/weft in the build directory, beside links to the library's modules,
# so that directory can be put on PYTHONPATH. ../setup.py builds the same sources.
add_custom_target(python)
find_package(Python3 3.11 QUIET COMPONENTS Interpreter Development.Module)
if(NOT Python3_Development.Module_FOUND OR Python3_SOABI MATCHES "^cpython-[0-9]+t")
    message(STATUS "Python's extension is left out: it needs Python 3.11 and python3-dev")
    return()
endif()

set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS
    ${CMAKE_CURRENT_LIST_DIR}/sources.txt)
file(STRINGS ${CMAKE_CURRENT_LIST_DIR}/sources.txt patterns)
file(GLOB sources CONFIGURE_DEPENDS ${patterns})
add_library(weft_python MODULE EXCLUDE_FROM_ALL ${sources})
add_dependencies(python weft_python)
set_target_properties(weft_python PROPERTIES PREFIX "" OUTPUT_NAME _native SUFFIX .abi3.so
    LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/python/weft)
target_compile_definitions(weft_python PRIVATE _POSIX_C_SOURCE=200809L _DEFAULT_SOURCE)
target_include_directories(weft_python PRIVATE ${PROJECT_SOURCE_DIR} ${WEFT_XXHASH_INCLUDE_DIRS})
target_link_libraries(weft_python PRIVATE Python3::Module)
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
