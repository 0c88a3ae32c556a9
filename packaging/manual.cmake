# Installs the manual and the examples from SOURCE into `docdir`. The pages' links are written for
# the source tree, so they are adjusted to the installed files.
cmake_policy(VERSION 3.25)
set(documents "$ENV{DESTDIR}${docdir}")

# installed_path(VARIABLE PATH): where a path of the source tree belongs, relative to `docdir`.
function(installed_path variable path)
    string(REGEX REPLACE "^(docs/examples|conf)(/.*)?$" "examples\\2" path "${path}")
    set(${variable} "${path}" PARENT_SCOPE)
endfunction()

# install_files(TYPE PATTERN...): TYPE is FILE or PROGRAM.
function(install_files type)
    foreach(pattern ${ARGN})
        file(GLOB paths RELATIVE "${SOURCE}" "${SOURCE}/${pattern}")
        foreach(path ${paths})
            installed_path(installed "${path}")
            set(destination "${docdir}/${installed}")
            cmake_path(GET destination PARENT_PATH folder)
            file(INSTALL DESTINATION "${folder}" TYPE ${type} FILES "${SOURCE}/${path}")
        endforeach()
        list(FILTER paths INCLUDE REGEX "\\.md$")
        list(APPEND pages ${paths})
    endforeach()
    return(PROPAGATE pages CMAKE_INSTALL_MANIFEST_FILES)
endfunction()

# adjust_links(PAGE): a link to a file that is not installed becomes the path of that file.
function(adjust_links page)
    installed_path(installed_page "${page}")
    cmake_path(GET page PARENT_PATH folder)
    cmake_path(GET installed_page PARENT_PATH installed_folder)
    file(READ "${SOURCE}/${page}" text)
    # The candidates omit the bracket before a link, which would break CMake's lists.
    string(REGEX MATCHALL "\\([A-Za-z0-9_./-]+[)#]" candidates "${text}")
    list(TRANSFORM candidates REPLACE "[()#]" "")
    list(REMOVE_DUPLICATES candidates)
    foreach(link ${candidates})
        cmake_path(APPEND folder "${link}" OUTPUT_VARIABLE target)
        cmake_path(NORMAL_PATH target)
        installed_path(installed "${target}")
        string(REPLACE "." "\\." literal "${link}")
        set(pattern "\\[([^][]*)\\]\\(${literal}(\\)|#[^)]*\\))")
        if(EXISTS "${documents}/${installed}")
            file(RELATIVE_PATH new "/${installed_folder}" "/${installed}")
            string(REGEX REPLACE "${pattern}" "[\\1](${new}\\2" text "${text}")
        elseif(EXISTS "${SOURCE}/${target}")
            cmake_path(GET target FILENAME name)
            string(REGEX REPLACE "\\[`?(${name}|${target})`?\\]\\(${literal}\\)"
                "`${target}` in the source tree" text "${text}")
            string(REGEX REPLACE "${pattern}" "\\1 (`${target}` in the source tree)" text "${text}")
        endif()
    endforeach()
    file(WRITE "${documents}/${installed_page}" "${text}")
endfunction()

set(pages "")
install_files(FILE README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md LICENSE clients/*/README.md
    packaging/README.md
    conf/weft.ini conf/[abc].ini conf/sim-*.ini conf/alerts.yml conf/grafana.json
    conf/kubernetes.yaml docs/examples/*.c docs/examples/*.py docs/examples/*/config/weft.ini
    docs/examples/counters/*.py docs/examples/counters/requirements.txt
    docs/examples/checkouts/*.mjs docs/examples/arrow/*.toml docs/examples/arrow/src/*.rs)
foreach(folder docs docs/* docs/*/*)
    install_files(FILE ${folder}/*.md ${folder}/*.png ${folder}/*.svg)
endforeach()
foreach(folder docs/examples/auctions docs/examples/counters docs/examples/groupby
        docs/examples/peers)
    install_files(FILE ${folder}/*.[ch] ${folder}/*.yaml ${folder}/Dockerfile)
endforeach()
install_files(PROGRAM docs/examples/auctions/generate docs/examples/peers/update)
foreach(page ${pages})
    adjust_links("${page}")
endforeach()
