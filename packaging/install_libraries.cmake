# Installs the libraries, with their files for pkg-config and for CMake's find_package. Those files
# have only relative paths, so an installation can be moved. Each component is a Debian package.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)
set(libdir ${CMAKE_INSTALL_LIBDIR})
file(RELATIVE_PATH up /${libdir}/pkgconfig /)

configure_file(clients/c/weft.pc.in weft.pc @ONLY)
# pkg-config prefers the files *-uninstalled.pc if PKG_CONFIG_PATH contains the build directory.
configure_file(clients/c/weft-uninstalled.pc.in weft-uninstalled.pc @ONLY)
# In the build directory itself, find_package would mistake these files for an installation.
configure_file(packaging/weft-config.cmake.in for-cmake/weft-config.cmake @ONLY)
write_basic_package_version_file(for-cmake/weft-config-version.cmake COMPATIBILITY SameMajorVersion)

install(TARGETS libweft LIBRARY DESTINATION ${libdir}
    COMPONENT libweft0 NAMELINK_COMPONENT libweft-dev)
set(component COMPONENT libweft-dev)
install(FILES ${archive} DESTINATION ${libdir} ${component})
install(FILES clients/c/weft.h clients/c/weft_extra.h TYPE INCLUDE ${component})
install(FILES ${PROJECT_BINARY_DIR}/weft.pc DESTINATION ${libdir}/pkgconfig ${component})
install(DIRECTORY ${PROJECT_BINARY_DIR}/for-cmake/ DESTINATION ${libdir}/cmake/weft ${component})

if(NOT TARGET libweft_embedded)
    return()
endif()

set(notices_folder ${CMAKE_INSTALL_DATADIR}/weft)
list(JOIN embedded_flags " " embedded_words)
set(embedded_libdir "\${pcfiledir}/..")
set(embedded_includedir "\${pcfiledir}/${up}${CMAKE_INSTALL_INCLUDEDIR}")
set(embedded_notices "\${pcfiledir}/${up}${notices_folder}")
configure_file(embedded/weft-embedded.pc.in weft-embedded.pc @ONLY)
set(embedded_libdir ${PROJECT_BINARY_DIR})
set(embedded_includedir ${PROJECT_SOURCE_DIR}/embedded)
set(embedded_notices ${PROJECT_BINARY_DIR})
configure_file(embedded/weft-embedded.pc.in weft-embedded-uninstalled.pc @ONLY)

install(TARGETS libweft_embedded LIBRARY DESTINATION ${libdir}
    COMPONENT libweft-embedded0 NAMELINK_COMPONENT libweft-embedded-dev)
set(component COMPONENT libweft-embedded-dev)
install(FILES ${embedded_archive} DESTINATION ${libdir} ${component})
install(FILES embedded/weft_embedded.h TYPE INCLUDE ${component})
install(FILES ${PROJECT_BINARY_DIR}/weft-embedded.pc DESTINATION ${libdir}/pkgconfig ${component})
install(FILES ${PROJECT_BINARY_DIR}/libweft-embedded.txt DESTINATION ${notices_folder} ${component})
