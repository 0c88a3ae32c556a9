# Weft's image contains the static executable, its license notices and sources, and examples.
#   docker build -t weft --target node -f docker/Dockerfile .
FROM debian:bookworm-slim AS tools
RUN apt-get update && apt-get install -y --no-install-recommends \
        cmake dpkg-dev gcc libc6-dev ninja-build

FROM tools AS build
WORKDIR /weft
COPY . .
RUN packaging/static/build "$(uname -m)" \
    && install -D build/package/weft-*-linux-* /image/usr/bin/weft \
    && install -D -m 644 -t /image/usr/share/doc/weft \
        build/package/NOTICES.txt build/package/sources-weft-*.tar.gz \
    && install -D -m 644 -t /image/usr/share/doc/weft/examples conf/*.ini \
    && install -d -m 0777 -o 999 -g 999 /image/run/weft /image/var/lib/weft

FROM scratch AS node
COPY --from=build /image/ /
# The user is numeric so that Kubernetes can verify that it is not root. --user may select any
# other user, because both directories, and new volumes mounted on them, are writable by everyone.
USER 999:999
ENV PATH=/usr/bin WEFT_NODE_SOCKET=/run/weft/weft.sock WEFT_NODE_DATA_DIR=/var/lib/weft
# A node writes only to these directories, so the root file system can be read-only.
VOLUME ["/run/weft", "/var/lib/weft"]
EXPOSE 7741/udp 7742/tcp 7743/tcp
# Failed checks do not count during the start period, while the node joins its cluster.
HEALTHCHECK --interval=5s --timeout=5s --start-period=20s --retries=3 \
    CMD ["weft", "health", "--timeout", "3s"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["weft"]
CMD ["run"]

# The executable above uses musl. The libraries are compiled for glibc instead, so that a program
# can also use Debian's other libraries.
FROM tools AS library
RUN apt-get update && apt-get install -y --no-install-recommends pkg-config libbsd-dev libinih-dev \
        libjson-c-dev libmicrohttpd-dev libsodium-dev libuv1-dev libxxhash-dev libzstd-dev zlib1g-dev
WORKDIR /weft
COPY . .
RUN packaging/libsodium /libsodium \
    && cmake -B build/library -G Ninja -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS_RELEASE=-O2 \
        -DWEFT_LIBRARIES_ONLY=ON \
        -DWEFT_BUNDLED_SODIUM="$(test ! -d /libsodium || echo /libsodium)" \
    && cmake --build build/library --target libweft_embedded \
    && cmake --install build/library --prefix /library

# The image in which users compile their programs has gcc, libweft, libweft-embedded and the
# executable.
#   docker build -t weft-sdk --target sdk -f docker/Dockerfile .
FROM tools AS sdk
RUN apt-get update && apt-get install -y --no-install-recommends libuv1 pkg-config
COPY --from=build /image/usr/ /usr/
COPY --from=library /library/ /usr/local/
RUN ldconfig
WORKDIR /src

# The image of docker/pagerank/compose.yaml adds a program and its input. The program is linked
# statically, because the image has no C library. The edges join close vertices, so the scores
# converge slowly enough to kill a container in the middle of the job.
FROM sdk AS program
COPY docs/examples/pagerank.c .
RUN cc -O2 -static pagerank.c -s -o pagerank -lweft \
    && install -D -t /program/usr/bin pagerank \
    && install -d -m 0777 /program/snapshots \
    && seq 0 999999 | awk '{ print $1 % 5000, int($1 % 5000 * (1 - $1 % 97 / 2048)) }' \
        >/program/edges.txt

FROM node AS pagerank
COPY --from=program /program/ /
ENV WEFT_NODE_DATA_DIR=
WORKDIR /snapshots

# The last stage is the default target.
FROM node
