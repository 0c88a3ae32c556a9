# Writes NOTICES.txt into the build directory: the text that `weft version --licenses` prints.
# For the static executable, the notices come from the files that packaging/static/build has fetched,
# so they always match the libraries that are linked in.

# add_notice(TITLE FILE...): appends one section to `notices`.
function(add_notice title)
    string(APPEND notices "\n======== ${title} ========\n")
    foreach(file ${ARGN})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
        file(READ ${file} text)
        string(APPEND notices "\n${text}")
    endforeach()
    set(notices "${notices}" PARENT_SCOPE)
endfunction()

# write_notices(NAME): writes `notices` to a file in the build directory. The file keeps its time
# stamp if the text is unchanged, so nothing is compiled again.
function(write_notices name)
    file(WRITE ${PROJECT_BINARY_DIR}/${name}.new "${notices}")
    file(COPY_FILE ${PROJECT_BINARY_DIR}/${name}.new ${PROJECT_BINARY_DIR}/${name}
        ONLY_IF_DIFFERENT)
endfunction()

set(system_libraries_notice "\
whose licenses come with their packages; `weft version --verbose` lists them. One of them
is GNU libmicrohttpd, copyright Christian Grothoff and others, which is covered by the
GNU Lesser General Public License, version 2.1 or later (on Debian, see
/usr/share/common-licenses/LGPL-2.1).
")

if(WEFT_STATIC)
    set(notices "\
This executable contains Weft and the libraries listed below.

One of them is GNU libmicrohttpd. That library and its use are covered by the GNU
Lesser General Public License, version 2.1 or later, whose text is included below.
You may modify the library, link Weft with your version, and reverse engineer the
executable to debug your changes. The source code for this is in the archive
sources-weft-${PROJECT_VERSION}.tar.gz, which is distributed together with the executable and
the wheels. In the container image, it is in /usr/share/doc/weft. To relink, unpack
the archive, edit its directory libmicrohttpd, and run: packaging/static/build $(uname -m)

Zstandard is used under its BSD license.
")
else()
    set(notices "\
This executable contains only Weft and a header of libbsd. It uses the system's shared libraries,
${system_libraries_notice}")
endif()
add_notice(Weft ${PROJECT_SOURCE_DIR}/LICENSE)

if(WEFT_STATIC)
    # Debian's copyright file adds the notices of source files that have other authors or terms.
    file(STRINGS ${WEFT_STATIC}/versions libraries)
    foreach(library ${libraries})
        string(REGEX MATCH "^[^ ]+" name ${library})
        set(source ${WEFT_STATIC}/sources/${name})
        if(EXISTS ${source})
            file(GLOB licenses ${source}/COPYING ${source}/LICENSE ${source}/LICENSE.txt
                ${source}/debian/copyright)
            add_notice(${library} ${licenses})
        else()
            set(root ${WEFT_STATIC}/roots/${CMAKE_SYSTEM_PROCESSOR})
            add_notice(${library} ${root}/usr/share/doc/${name}-dev/copyright)
        endif()
    endforeach()
else()
    file(READ ${WEFT_BSD_INCLUDEDIR}/bsd/sys/tree.h tree)
    string(REGEX MATCH " \\* Copyright.*SUCH DAMAGE\\.\n" tree_license "${tree}")
    file(CONFIGURE OUTPUT tree-license.txt CONTENT "${tree_license}" @ONLY)
    add_notice("sys/tree.h of libbsd" ${PROJECT_BINARY_DIR}/tree-license.txt)
endif()

write_notices(NOTICES.txt)
