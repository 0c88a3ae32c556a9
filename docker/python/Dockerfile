# The images that contain the Python library. Build them in the root of the source tree.

# Only this stage has a compiler, which the library's extension needs.
FROM debian:bookworm-slim AS library
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev libxxhash-dev \
    python3-dev python3-pip python3-setuptools python3-wheel
COPY api /weft/api
COPY base /weft/base
COPY clients /weft/clients
COPY conf /weft/conf
COPY shuffle /weft/shuffle
RUN pip install --no-index --no-build-isolation --target /library /weft/clients/python \
    && PYTHONPATH=/library python3 -c 'import weft'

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
COPY --from=library /library/weft /usr/lib/python3/dist-packages/weft
COPY docs/examples/orders /app
WORKDIR /app
# The node runs as the same user, which gives the programs access to its socket.
USER 999:999
ENV WEFT_NODE_SOCKET=/run/weft/weft.sock
# Only /tmp is writable. Without PYTHONUNBUFFERED, the output of print() would not reach the log.
ENV PATH=/opt/venv/bin:$PATH HOME=/tmp PYTHONUNBUFFERED=1

# The image for your own programs also contains the node. Build it after the image weft:
#   docker build -t weft-python -f docker/python/Dockerfile .
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates python3-venv \
    && rm -rf /var/lib/apt/lists/* \
    && python3 -m venv /opt/venv \
    && install -d -m 0777 /run/weft
COPY --from=weft /usr/ /usr/
# With the library's metadata, pip will not fetch the unrelated package "weft" from PyPI.
COPY --from=library /library/ /opt/venv/lib/python3.11/site-packages/
# Without PYTHONUNBUFFERED, the output of print() would not reach the log.
ENV PATH=/opt/venv/bin:$PATH PYTHONUNBUFFERED=1 WEFT_NODE_SOCKET=/run/weft/weft.sock
# A node without a data directory writes only here, so the root file system can be read-only.
VOLUME /run/weft
