# Run by cpack between the installation and the packing: what only the package has.
cmake_policy(VERSION 3.25)
set(root ${CPACK_TEMPORARY_INSTALL_DIRECTORY}/weft)
set(documents ${root}/usr/share/doc/weft)

# replace(FILE LINE NEW): one line, which must be there.
function(replace file line new)
    file(READ ${root}/${file} text)
    string(REPLACE "\n${line}\n" "\n${new}\n" changed "${text}")
    if(changed STREQUAL text)
        message(FATAL_ERROR "/${file} has no line \"${line}\"")
    endif()
    file(WRITE ${root}/${file} "${changed}")
endfunction()

# The account and the settings that `postinst` makes.
replace(usr/lib/systemd/system/weft.service
    "DynamicUser=yes" "User=weft\nSupplementaryGroups=weft")
file(REMOVE ${root}/etc/weft/weft.ini)

file(RENAME ${documents}/LICENSE ${documents}/copyright)
file(GLOB_RECURSE pages ${documents}/*.md)
foreach(page ${pages})
    file(READ ${page} text)
    string(REGEX REPLACE "(\\]\\([./]*)LICENSE\\)" "\\1copyright)" text "${text}")
    file(WRITE ${page} "${text}")
endforeach()
execute_process(COMMAND gzip -9n ${root}/usr/share/man/man1/weft.1 COMMAND_ERROR_IS_FATAL ANY)
foreach(package ${CPACK_COMPONENTS_ALL})
    set(folder ${CPACK_TEMPORARY_INSTALL_DIRECTORY}/${package}/usr/share/doc/${package})
    file(COPY ${documents}/copyright ${CMAKE_CURRENT_LIST_DIR}/changelog DESTINATION ${folder}
        FILE_PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)
    execute_process(COMMAND gzip -9n ${folder}/changelog COMMAND_ERROR_IS_FATAL ANY)
endforeach()
if(CPACK_WEFT_EMBEDDED_NOTICES)
    file(READ ${CPACK_WEFT_EMBEDDED_NOTICES} text)
    set(packages ${CPACK_COMPONENTS_ALL})
    list(FILTER packages INCLUDE REGEX "^(libweft-embedded|python3-weft)")
    foreach(package ${packages})
        set(share ${CPACK_TEMPORARY_INSTALL_DIRECTORY}/${package}/usr/share)
        file(WRITE ${share}/doc/${package}/copyright "${text}")
        if(package MATCHES "-dev$")
            continue()
        endif()
        file(WRITE ${share}/lintian/overrides/${package} "\
# The node's libraries are private, so that a program's own copies cannot replace them.
${package}: embedded-library *
")
        file(CHMOD ${share}/lintian/overrides/${package}
            PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)
    endforeach()
endif()
if(CPACK_WEFT_BUNDLED_SODIUM)
    file(STRINGS ${CPACK_WEFT_BUNDLED_SODIUM}/version version)
    file(READ ${CPACK_WEFT_BUNDLED_SODIUM}/copyright text)
    file(APPEND ${documents}/copyright
        "\n/usr/bin/weft contains libsodium ${version}, to which these notices apply:\n\n${text}")
endif()
# Whatever umask the build has.
execute_process(COMMAND find ${CPACK_TEMPORARY_INSTALL_DIRECTORY} -type d -exec chmod 755 {} +
    COMMAND_ERROR_IS_FATAL ANY)
