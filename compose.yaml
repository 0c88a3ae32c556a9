# An encrypted cluster of three nodes, and an application that adds up orders in SQLite.
#   docker compose up -d
#   docker compose run --rm secrets token    prints the token for http://127.0.0.1:7743
#   docker compose exec a weft stages
# docs/containers.md explains this file, and how to replace the application with your own.

x-node: &node
  depends_on:
    secrets: {condition: service_completed_successfully}

x-program: &program
  image: weft-orders
  pull_policy: never # The service `producer` builds the image for all programs.
  restart: unless-stopped

services:
  secrets:
    extends: {file: docker/nodes.yaml, service: secrets}
  a:
    <<: *node
    extends: {file: docker/nodes.yaml, service: a}
  b:
    <<: *node
    extends: {file: docker/nodes.yaml, service: b}
  c:
    <<: *node
    extends: {file: docker/nodes.yaml, service: c}

  # A program reaches its node through the volume that holds the node's socket.
  producer:
    <<: *program
    build:
      context: .
      dockerfile: docs/examples/orders/Dockerfile
    command: python3 /app/producer.py
    depends_on: [a]
    volumes: ["a-socket:/run/weft"]
  worker-0:
    <<: *program
    command: python3 /app/worker.py 0/3
    depends_on: [a]
    volumes: ["a-socket:/run/weft", "worker-0:/data"]
  worker-1:
    <<: *program
    command: python3 /app/worker.py 1/3
    depends_on: [b]
    volumes: ["b-socket:/run/weft", "worker-1:/data"]
  worker-2:
    <<: *program
    command: python3 /app/worker.py 2/3
    depends_on: [c]
    volumes: ["c-socket:/run/weft", "worker-2:/data"]

  # These start only with `--profile metrics`.
  prometheus:
    profiles: [metrics]
    extends: {file: docker/compose.yaml, service: prometheus}
  grafana:
    profiles: [metrics]
    extends: {file: docker/compose.yaml, service: grafana}

volumes:
  secrets:
  a-data:
  a-socket:
  b-data:
  b-socket:
  c-data:
  c-socket:
  worker-0:
  worker-1:
  worker-2:
