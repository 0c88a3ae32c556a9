# An encrypted cluster of three nodes.
#   docker compose up -d
#   docker compose exec a weft members
#   docker compose run --rm secrets token    prints the token for http://127.0.0.1:7743
#
# The profile `metrics` adds Prometheus and Grafana. The profile `orders` adds an application that
# adds up orders in PostgreSQL, which docs/sources-and-sinks/compose.md explains.

x-node: &node
  depends_on:
    secrets: {condition: service_completed_successfully}

x-program: &program
  profiles: [orders]
  image: weft-orders
  pull_policy: never # The service `producer-a` builds the image for all programs.
  restart: unless-stopped
  read_only: true
  tmpfs: [/tmp]

x-worker: &worker
  <<: *program
  command: python3 /app/worker.py
  environment:
    DATABASE_URL: postgresql://shop@postgres/shop
    PGPASSFILE: /run/database/pgpass

services:
  secrets:
    extends: {file: docker/nodes.yaml, service: secrets}
    volumes: ["postgres-password:/run/database", "metrics-token:/run/metrics"]
  a:
    <<: *node
    extends: {file: docker/nodes.yaml, service: a}
  b:
    <<: *node
    extends: {file: docker/nodes.yaml, service: b}
  c:
    <<: *node
    extends: {file: docker/nodes.yaml, service: c}

  # This single server holds the only copy of the orders. Production needs a replicated database.
  postgres:
    profiles: [orders]
    image: weft-postgres
    pull_policy: never
    build:
      context: .
      dockerfile: docker/postgres/Dockerfile
    restart: unless-stopped
    depends_on:
      secrets: {condition: service_completed_successfully}
    environment:
      POSTGRES_USER: shop
      POSTGRES_DB: shop
      POSTGRES_PASSWORD_FILE: /run/database/password
      # Without this setting, the official image of PostgreSQL 18 refuses the volume below.
      PGDATA: /var/lib/postgresql/data
    volumes: ["postgres-data:/var/lib/postgresql/data", "postgres-password:/run/database:ro"]

  # A program reaches its node through the volume that holds the node's socket.
  # One producer sends, and the other waits as a standby.
  producer-a:
    <<: *program
    build:
      context: .
      dockerfile: docker/python/Dockerfile
      target: orders
    command: python3 /app/producer.py
    depends_on: [a]
    volumes: ["a-socket:/run/weft"]
  producer-b:
    <<: *program
    command: python3 /app/producer.py
    depends_on: [b]
    volumes: ["b-socket:/run/weft"]

  # The workers keep nothing on their own disks, so `--scale` can start any number of them.
  worker-a:
    <<: *worker
    depends_on: [a, postgres]
    volumes: ["a-socket:/run/weft", "postgres-password:/run/database:ro"]
  worker-b:
    <<: *worker
    depends_on: [b, postgres]
    volumes: ["b-socket:/run/weft", "postgres-password:/run/database:ro"]
  worker-c:
    <<: *worker
    depends_on: [c, postgres]
    volumes: ["c-socket:/run/weft", "postgres-password:/run/database:ro"]

  prometheus:
    profiles: [metrics]
    extends: {file: docker/compose.yaml, service: prometheus}
  grafana:
    profiles: [metrics]
    extends: {file: docker/compose.yaml, service: grafana}

volumes:
  secrets:
  metrics-token:
  a-data:
  a-socket:
  b-data:
  b-socket:
  c-data:
  c-socket:
  postgres-data:
  postgres-password:
