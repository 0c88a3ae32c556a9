# The image of the example application. Build it in the root of the source tree:
#   docker build -t weft-orders -f docs/examples/orders/Dockerfile .
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3 sqlite3 \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o 999 -g 999 /data
COPY clients/python/src/weft /usr/lib/python3/dist-packages/weft
COPY docs/examples/orders/*.py /app/
# The node runs as the same user, which gives the programs access to its socket.
USER 999:999
ENV WEFT_NODE_SOCKET=/run/weft/weft.sock
WORKDIR /data
