# The cluster of tests/docker/imports: three nodes with one seed, a service of further nodes that
# the test scales, and sinks that commit the stage `rows` to their own volumes.
secrets:
  weft.key:
    file: ${KEY_FILE}

x-node: &node
  image: ${IMAGE}
  stop_grace_period: 35s # A node leaves within 30 seconds, even on a slow link.
  environment: {WEFT_CHECKPOINT_EXPECT: "${EXPECT}"}
  secrets: [weft.key]
  healthcheck: {disable: true}

x-sink: &sink
  image: ${IMAGE}
  command: recv rows --follow --commit-to /var/lib/weft/out --commit-interval 200ms
  restart: unless-stopped
  network_mode: none
  healthcheck: {disable: true}

services:
  seed:
    <<: *node
    volumes:
      - ./imports.ini:/etc/weft/weft.ini:ro
      - seed-data:/var/lib/weft
      - seed-socket:/run/weft
  b:
    <<: *node
    volumes: ["./imports.ini:/etc/weft/weft.ini:ro", "b-data:/var/lib/weft", "b-socket:/run/weft"]
  c:
    <<: *node
    volumes: ["./imports.ini:/etc/weft/weft.ini:ro", "c-data:/var/lib/weft", "c-socket:/run/weft"]
  extra:
    <<: *node
    volumes: ["./imports.ini:/etc/weft/weft.ini:ro"]

  sink-seed:
    <<: *sink
    volumes: ["seed-out:/var/lib/weft", "seed-socket:/run/weft"]
  sink-b:
    <<: *sink
    volumes: ["b-out:/var/lib/weft", "b-socket:/run/weft"]
  sink-c:
    <<: *sink
    volumes: ["c-out:/var/lib/weft", "c-socket:/run/weft"]

volumes:
  seed-data:
  seed-socket:
  seed-out:
  b-data:
  b-socket:
  b-out:
  c-data:
  c-socket:
  c-out:
