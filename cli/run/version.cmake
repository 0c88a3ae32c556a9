# Writes the header that defines WEFT_COMMIT, if the commit has changed.
#   cmake -D SOURCE=DIR -D HEADER=FILE [-D COMMIT=TEXT] -P cli/run/version.cmake
# The first of these sources that is available names the commit: the variable COMMIT, the file
# COMMIT of a source archive (see packaging/static/build), git, the files in .git (the image is built
# without git), and the hash that `git archive` substitutes below.
cmake_policy(VERSION 3.25)
set(archived "$Format:%H$")

if(NOT COMMIT AND EXISTS ${SOURCE}/COMMIT)
    file(STRINGS ${SOURCE}/COMMIT COMMIT)
endif()
if(NOT COMMIT)
    # Inside another project's work tree, git would report that project's commit.
    execute_process(COMMAND git -C ${SOURCE} rev-parse --show-prefix
        OUTPUT_VARIABLE prefix RESULT_VARIABLE failed ERROR_QUIET)
    if(NOT failed AND prefix STREQUAL "\n")
        execute_process(COMMAND git -C ${SOURCE} --no-optional-locks
            describe --always --dirty --abbrev=12 --exclude=*
            OUTPUT_VARIABLE COMMIT OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    endif()
endif()
if(NOT COMMIT AND EXISTS ${SOURCE}/.git/HEAD)
    file(STRINGS ${SOURCE}/.git/HEAD head)
    if(head MATCHES "^ref: (.+)")
        set(branch ${CMAKE_MATCH_1})
        if(EXISTS ${SOURCE}/.git/${branch})
            file(STRINGS ${SOURCE}/.git/${branch} head)
        elseif(EXISTS ${SOURCE}/.git/packed-refs)
            file(STRINGS ${SOURCE}/.git/packed-refs head REGEX " ${branch}$")
        endif()
    endif()
    if(head MATCHES "^[0-9a-f]+")
        string(SUBSTRING ${CMAKE_MATCH_0} 0 12 COMMIT)
    endif()
endif()
if(NOT COMMIT AND archived MATCHES "^[0-9a-f]+$")
    string(SUBSTRING ${archived} 0 12 COMMIT)
endif()
if(NOT COMMIT)
    set(COMMIT unknown)
endif()
file(CONFIGURE OUTPUT ${HEADER} CONTENT "#define WEFT_COMMIT \"@COMMIT@\"\n" @ONLY)
