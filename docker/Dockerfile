# Weft's image: the static executable, and nothing else that runs.
#   docker build -t weft -f docker/Dockerfile .
FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends \
        cmake dpkg-dev gcc libc6-dev ninja-build
WORKDIR /weft
COPY . .
RUN conf/static/build "$(uname -m)" \
    && install -D build/package/weft-*-linux-* /image/usr/bin/weft \
    && install -D -m 644 -t /image/usr/share/doc/weft/examples conf/*.ini \
    && install -d -m 0777 -o 999 -g 999 /image/run/weft /image/var/lib/weft

FROM scratch
COPY --from=build /image/ /
# A number, by which Kubernetes knows that it is not root. --user may name any other:
# both directories, and new volumes in their place, are open to every user.
USER 999:999
ENV PATH=/usr/bin WEFT_NODE_SOCKET=/run/weft/weft.sock WEFT_NODE_DATA_DIR=/var/lib/weft
# All that a node writes, so that the root file system can be read-only.
VOLUME ["/run/weft", "/var/lib/weft"]
EXPOSE 7741/udp 7742/tcp 7743/tcp
# Ready takes a moment; until then "not yet" is no failure.
HEALTHCHECK --interval=5s --timeout=5s --start-period=20s --retries=3 \
    CMD ["weft", "health", "--timeout", "3s"]
STOPSIGNAL SIGTERM
ENTRYPOINT ["weft"]
CMD ["run"]
