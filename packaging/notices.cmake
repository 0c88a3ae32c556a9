# License notices. NOTICES.txt in the build directory is what `weft version --licenses` prints.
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

find_file(WEFT_BSD_TREE bsd/sys/tree.h HINTS ${WEFT_BSD_INCLUDE_DIRS} ${WEFT_BSD_INCLUDEDIR}
    REQUIRED)
file(READ ${WEFT_BSD_TREE} tree)
string(REGEX MATCH " \\* Copyright.*SUCH DAMAGE\\.\n" tree_license "${tree}")
file(CONFIGURE OUTPUT tree-license.txt CONTENT "${tree_license}" @ONLY)

# write_embedded_notices(NAME LIBRARY...): writes the notices of an embedded node that contains
# these libraries.
function(write_embedded_notices name)
    set(notices "\
Weft's embedded node contains the software listed below. Where Zstandard is listed, it is
used under its BSD license. The node does not contain GNU libmicrohttpd.

A program that is linked statically also contains the C library, which is not listed. The
GNU C library is covered by the GNU Lesser General Public License, version 2.1 or later
(on Debian, see /usr/share/common-licenses/LGPL-2.1), which entitles the program's
recipients to relink it with a modified library.
")
    add_notice(Weft ${PROJECT_SOURCE_DIR}/LICENSE)
    set(libraries ${ARGN} XXHASH) # libweft contains inline functions of xxHash.
    list(REMOVE_DUPLICATES libraries)
    foreach(library ${libraries})
        add_notice(${WEFT_${library}_TITLE} ${WEFT_${library}_LICENSES})
        if(NOT WEFT_${library}_LICENSES)
            string(APPEND notices "\nThe system that built this node lacks the library's license "
                "file.\nTake the notice from the library's source.\n")
        endif()
    endforeach()
    add_notice("sys/tree.h of libbsd" ${PROJECT_BINARY_DIR}/tree-license.txt)
    write_notices(${name})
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
    add_notice("sys/tree.h of libbsd" ${PROJECT_BINARY_DIR}/tree-license.txt)
endif()

write_notices(NOTICES.txt)
