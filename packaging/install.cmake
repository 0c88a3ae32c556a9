# `cmake --install`: the unit, the manual page and the configuration. Their contents or
# places depend on the prefix. The paths in them do not contain DESTDIR.
cmake_policy(VERSION 3.25)

set(prefix "${CMAKE_INSTALL_PREFIX}/")
cmake_path(ABSOLUTE_PATH prefix NORMALIZE)

# absolute(VARIABLE DIR): a directory that may be relative to the prefix.
function(absolute variable dir)
    cmake_path(ABSOLUTE_PATH dir BASE_DIRECTORY "${prefix}")
    set(${variable} ${dir} PARENT_SCOPE)
endfunction()

absolute(bindir "${BINDIR}")
absolute(docdir "${DOCDIR}")
absolute(mandir "${MANDIR}")
absolute(unitdir lib/systemd/system)

include("${SOURCE}/packaging/manual.cmake")

# Weft reads /etc/weft/weft.ini by default, so an installation for the whole machine has
# its configuration there. With another prefix, the configuration is inside the prefix.
if(prefix MATCHES "^/(usr/|usr/local/)?$")
    cmake_path(ABSOLUTE_PATH SYSCONFDIR BASE_DIRECTORY / OUTPUT_VARIABLE sysconfdir)
else()
    absolute(sysconfdir "${SYSCONFDIR}")
endif()
set(configuration "${sysconfdir}/weft/weft.ini")

# quote(VARIABLE WORD): as systemd reads it in ExecStart=.
function(quote variable word)
    if(word MATCHES "[^A-Za-z0-9/._+-]")
        string(REGEX REPLACE "([\\\"])" "\\\\\\1" word "${word}")
        string(REPLACE "%" "%%" word "\"${word}\"")
    endif()
    set(${variable} "${word}" PARENT_SCOPE)
endfunction()

quote(WEFT_PROGRAM "${bindir}/weft")
set(WEFT_ARGUMENTS run)
if(NOT configuration STREQUAL "/etc/weft/weft.ini")
    quote(argument "${configuration}")
    string(REPLACE "$" "$$" argument "${argument}")
    string(APPEND WEFT_ARGUMENTS " --config ${argument}")
endif()
configure_file("${SOURCE}/packaging/weft.service.in" "${BINARY}/weft.service" @ONLY)
file(INSTALL "${BINARY}/weft.service" DESTINATION "${unitdir}")

file(MAKE_DIRECTORY "${BINARY}/installed")
execute_process(COMMAND ${EMULATOR} "${DOCS}" manual "${SOURCE}/docs/weft.1.in"
    "${SOURCE}/cli/commands.mdoc" "${docdir}"
    OUTPUT_FILE "${BINARY}/installed/weft.1" COMMAND_ERROR_IS_FATAL ANY)
file(INSTALL "${BINARY}/installed/weft.1" DESTINATION "${mandir}/man1")

if(EXISTS "$ENV{DESTDIR}${configuration}")
    message(STATUS "Keeping the existing $ENV{DESTDIR}${configuration}")
else()
    file(INSTALL "${SOURCE}/conf/weft.ini" DESTINATION "${sysconfdir}/weft")
endif()
if(NOT configuration STREQUAL "/etc/weft/weft.ini")
    message(STATUS "The service reads ${configuration}. To make weft commands use"
        " the same file, pass it with --config or set WEFT_CONFIG.")
endif()
