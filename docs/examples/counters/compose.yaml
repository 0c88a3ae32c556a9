# Three containers, each of which runs one node and one copy of the service:
#   docker compose up --build -d

x-copy: &copy
  image: weft-counters
  pull_policy: never # The service `a` builds the image for all three.
  restart: unless-stopped
  # A copy finishes its requests within 10 seconds, and leaves within 15 more. Its node may need 30.
  stop_grace_period: 60s
  depends_on:
    key: {condition: service_completed_successfully}
  read_only: true

services:
  # Generates the cluster key on the first start, and exits. The nodes run as user 999.
  key:
    image: weft-python
    pull_policy: never
    network_mode: none
    working_dir: /run/secrets
    command:
      - sh
      - -ec
      - |
        umask 077
        test -s weft.key || weft keys gen >weft.key
        chown 999:999 weft.key
    volumes: ["secrets:/run/secrets"]

  # A node's id decides which keys it owns, so each id must stay with its volume.
  a:
    <<: *copy
    build: .
    environment: {WEFT_NODE_ID: "1"}
    ports: ["127.0.0.1:${PORT_A-8001}:8000"]
    volumes: ["a-data:/data", "./config:/etc/weft:ro", "secrets:/run/secrets:ro"]
  b:
    <<: *copy
    environment: {WEFT_NODE_ID: "2"}
    ports: ["127.0.0.1:${PORT_B-8002}:8000"]
    volumes: ["b-data:/data", "./config:/etc/weft:ro", "secrets:/run/secrets:ro"]
  c:
    <<: *copy
    environment: {WEFT_NODE_ID: "3"}
    ports: ["127.0.0.1:${PORT_C-8003}:8000"]
    volumes: ["c-data:/data", "./config:/etc/weft:ro", "secrets:/run/secrets:ro"]

volumes:
  secrets:
  a-data:
  b-data:
  c-data:
