# The image for programs in Python contains the node, and the library with its extension. Build it
# in the root of the source tree, after the image weft:
#   docker build -t weft-python -f docker/python/Dockerfile .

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
