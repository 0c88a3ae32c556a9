# A single PostgreSQL server for the example application. The official image `postgres` can replace
# it. Build it in the root of the source tree:
#   docker build -t weft-postgres -f docker/postgres/Dockerfile .
FROM debian:bookworm-slim
RUN groupadd --gid 999 postgres && useradd --system --uid 999 --gid 999 postgres \
    && install -D /dev/null /etc/postgresql-common/createcluster.conf \
    && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf \
    && apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
        -o Dpkg::Options::=--force-confold postgresql-15 \
    && rm -rf /var/lib/apt/lists/* /etc/ssl/private/* \
    && install -d -m 0700 -o 999 -g 999 /var/lib/postgresql/data
COPY docker/postgres/start /usr/local/bin/start
USER 999:999
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data LANG=C.UTF-8
VOLUME /var/lib/postgresql/data
EXPOSE 5432
# After SIGTERM, the server would wait until all of its clients have disconnected.
STOPSIGNAL SIGINT
CMD ["start"]
