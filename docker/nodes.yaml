# The definition of three nodes, which find each other by their service names. Do not start this
# file itself: ../compose.yaml and compose.yaml extend its services. They also add `depends_on`,
# which Compose 1.29 does not allow in a service that is extended.

x-node: &node
  image: weft
  pull_policy: never # The service `a` builds the image for all three.
  restart: unless-stopped
  stop_grace_period: 15s # A node leaves within 8 seconds.

x-settings: &settings
  WEFT_CLUSTER_NAME: demo
  WEFT_CLUSTER_SEED: a:7741 b:7741 c:7741
  WEFT_CHECKPOINT_EXPECT: "3" # the number of nodes below
  WEFT_GOSSIP_BIND: 0.0.0.0:7741
  WEFT_SHUFFLE_BIND: 0.0.0.0:7742
  WEFT_SECURITY_KEY_FILE: /run/secrets/weft.key
  WEFT_ADMIN_BIND: 0.0.0.0:7743
  WEFT_ADMIN_TOKEN_FILE: /run/secrets/admin.token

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
    environment:
      <<: *settings
      WEFT_NODE_ID: "1"
      WEFT_NODE_NAME: alpha
    ports: ["127.0.0.1:${CONSOLE_PORT-7743}:7743"]
    volumes: ["a-data:/var/lib/weft", "a-socket:/run/weft", "secrets:/run/secrets:ro"]
  b:
    <<: *node
    environment:
      <<: *settings
      WEFT_NODE_ID: "2"
      WEFT_NODE_NAME: beta
    volumes: ["b-data:/var/lib/weft", "b-socket:/run/weft", "secrets:/run/secrets:ro"]
  c:
    <<: *node
    environment:
      <<: *settings
      WEFT_NODE_ID: "3"
      WEFT_NODE_NAME: gamma
    volumes: ["c-data:/var/lib/weft", "c-socket:/run/weft", "secrets:/run/secrets:ro"]
