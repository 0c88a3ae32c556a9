# Identical nodes, of which tests/docker/twenty starts twenty and removes them afterwards. Each node
# generates a random id, and keeps it in a volume of its own.
secrets:
  weft.key:
    file: ../../docker/secret/weft.key

services:
  node:
    image: weft
    stop_grace_period: 35s # A node leaves within 30 seconds, even on a slow link.
    volumes: ["./twenty.ini:/etc/weft/weft.ini:ro"]
    secrets: [weft.key]
    healthcheck:
      disable: true # the test that kills them checks their health itself
