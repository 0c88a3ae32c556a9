# The images that contain the Python library. Build them in the root of the source tree.

FROM debian:bookworm-slim AS tools
RUN apt-get update && apt-get install -y --no-install-recommends cmake gcc libc6-dev libxxhash-dev \
        ninja-build python3-dev
WORKDIR /weft

# The library as a client alone compiles much sooner than with the embedded node.
FROM tools AS client
COPY CMakeLists.txt VERSION ./
COPY api api
COPY base base
COPY clients clients
COPY conf conf
COPY shuffle shuffle
RUN cmake -B build -G Ninja -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS_RELEASE=-O2 \
        -DWEFT_PYTHON_CLIENT=ON \
    && cmake --build build --target python \
    && cmake --install build --component python3-weft --strip --prefix /usr \
    && python3 -B -c 'import weft'

# The image of the application in docs/examples/orders, whose nodes run in other containers.
#   docker build -t weft-orders --target orders -f docker/python/Dockerfile .
FROM debian:bookworm-slim AS orders
# The psycopg of Debian 12 is too old, so two pure Python packages come from Debian 13.
RUN apt-get update && apt-get install -y --no-install-recommends python3 libpq5 \
    && apt-get indextargets --format 'deb $(REPO_URI) trixie main' 'Label: Debian' \
        | sort -u >/etc/apt/sources.list.d/trixie.list \
    && apt-get update && apt-get install -y --no-install-recommends \
        python3-psycopg/trixie python3-typing-extensions/trixie \
    && rm -rf /var/lib/apt/lists/* /etc/apt/sources.list.d/trixie.list
# The packages of requirements.txt go into a virtual environment, which also sees Debian's packages.
COPY docs/examples/orders/requirements.txt /app/
RUN if grep -q '^[[:space:]]*[^#[:space:]]' /app/requirements.txt; then \
        apt-get update && apt-get install -y --no-install-recommends python3-venv \
        && rm -rf /var/lib/apt/lists/* \
        && python3 -m venv --system-site-packages /opt/venv \
        && /opt/venv/bin/pip install --no-cache-dir --requirement /app/requirements.txt; \
    fi
COPY --from=client /usr/lib/python3/dist-packages/weft /usr/lib/python3/dist-packages/weft
COPY docs/examples/orders /app
WORKDIR /app
# The node runs as the same user, which gives the programs access to its socket.
USER 999:999
ENV WEFT_NODE_SOCKET=/run/weft/weft.sock
# Only /tmp is writable. Without PYTHONUNBUFFERED, the output of print() would not reach the log.
ENV PATH=/opt/venv/bin:$PATH HOME=/tmp PYTHONUNBUFFERED=1

FROM tools AS library
RUN apt-get update && apt-get install -y --no-install-recommends dpkg-dev pkg-config libbsd-dev \
        libinih-dev libjson-c-dev libmicrohttpd-dev libsodium-dev libuv1-dev libzstd-dev zlib1g-dev
COPY . .
RUN packaging/libsodium /libsodium \
    && cmake -B build -G Ninja -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS_RELEASE=-O2 \
        -DWEFT_LIBRARIES_ONLY=ON -DWEFT_PYTHON_HEADERS=/usr/include/python3.11 \
        -DWEFT_BUNDLED_SODIUM="$(test ! -d /libsodium || echo /libsodium)" \
    && cmake --build build --target python \
    && cmake --install build --component python3-weft --strip --prefix /library

# The image for your own programs contains the weft program, and the library with the embedded node.
# Build it after the image weft:
#   docker build -t weft-python -f docker/python/Dockerfile .
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates libuv1 \
        python3-venv \
    && rm -rf /var/lib/apt/lists/* \
    && python3 -m venv /opt/venv \
    && install -d -m 0777 /run/weft
COPY --from=weft /usr/ /usr/
# With the library's metadata, pip will not fetch the unrelated package "weft" from PyPI.
COPY --from=library /library/lib/python3/dist-packages/ /opt/venv/lib/python3.11/site-packages/
COPY --from=library /weft/build/libweft-embedded.txt /usr/share/doc/weft/
RUN /opt/venv/bin/python -B -c 'from weft._native import start_node'
# Without PYTHONUNBUFFERED, the output of print() would not reach the log.
ENV PATH=/opt/venv/bin:$PATH PYTHONUNBUFFERED=1 WEFT_NODE_SOCKET=/run/weft/weft.sock
# A node without a data directory writes only here, so the root file system can be read-only.
VOLUME /run/weft
