# The definition of three nodes, which find each other by their service names. Do not start this
# file itself: ../compose.yaml and compose.yaml extend its services. They also add `depends_on`,
# which Compose 1.29 does not allow in a service that is extended.
#
# The nodes share the settings in weft.ini, and variables set only what differs between them.

x-node: &node
  image: weft
  pull_policy: never # The service `a` builds the image for all three.
  restart: unless-stopped
  stop_grace_period: 35s # A node leaves within 30 seconds, even on a slow link.

services:
  # Creates the cluster key and the access token on the first start, and exits.
  secrets:
    image: debian:bookworm-slim
    entrypoint: [sh, /docker/secrets]
    network_mode: none
    volumes: ["secrets:/run/secrets", ".:/docker:ro"]
  a:
    <<: *node
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: node
    environment:
      WEFT_NODE_ID: "1"
      WEFT_NODE_NAME: alpha
    ports: ["127.0.0.1:${CONSOLE_PORT-7743}:7743"]
    volumes:
      - ./weft.ini:/etc/weft/weft.ini:ro
      - a-data:/var/lib/weft
      - a-socket:/run/weft
      - secrets:/run/secrets:ro
  b:
    <<: *node
    environment:
      WEFT_NODE_ID: "2"
      WEFT_NODE_NAME: beta
    volumes:
      - ./weft.ini:/etc/weft/weft.ini:ro
      - b-data:/var/lib/weft
      - b-socket:/run/weft
      - secrets:/run/secrets:ro
  c:
    <<: *node
    environment:
      WEFT_NODE_ID: "3"
      WEFT_NODE_NAME: gamma
    volumes:
      - ./weft.ini:/etc/weft/weft.ini:ro
      - c-data:/var/lib/weft
      - c-socket:/run/weft
      - secrets:/run/secrets:ro
