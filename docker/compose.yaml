# Three nodes that find each other by service name. From the top of the sources:
#   docker/key                     makes the image, the cluster's key and a token, once
#   docker compose -f docker/compose.yaml up
#   docker compose -f docker/compose.yaml exec a weft members
# With `--profile metrics` before `up`, Prometheus (http://127.0.0.1:9090) and Grafana
# (http://127.0.0.1:3000) run beside them. Both images come from a registry.

x-node: &node
  image: weft
  build:
    context: ..
    dockerfile: docker/Dockerfile
  secrets: [weft.key, admin.token]

x-settings: &settings
  WEFT_CLUSTER_NAME: demo
  WEFT_CLUSTER_SEED: a:7741 b:7741 c:7741
  WEFT_CHECKPOINT_EXPECT: "3" # the number of nodes below
  WEFT_GOSSIP_BIND: 0.0.0.0:7741
  WEFT_SHUFFLE_BIND: 0.0.0.0:7742
  WEFT_SECURITY_KEY_FILE: /run/secrets/weft.key
  WEFT_ADMIN_BIND: 0.0.0.0:7743
  WEFT_ADMIN_TOKEN_FILE: /run/secrets/admin.token

secrets:
  weft.key:
    file: secret/weft.key
  admin.token:
    file: secret/admin.token

services:
  a:
    <<: *node
    environment:
      <<: *settings
      WEFT_NODE_ID: "1"
      WEFT_NODE_NAME: alpha
  b:
    <<: *node
    environment:
      <<: *settings
      WEFT_NODE_ID: "2"
      WEFT_NODE_NAME: beta
  c:
    <<: *node
    environment:
      <<: *settings
      WEFT_NODE_ID: "3"
      WEFT_NODE_NAME: gamma
  prometheus:
    profiles: [metrics]
    image: prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    secrets: [admin.token]
    volumes:
      - ./metrics/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../conf/alerts.yml:/etc/prometheus/alerts.yml:ro
  grafana:
    profiles: [metrics]
    image: grafana/grafana
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # the port is open to this host alone
    volumes:
      - ./metrics/source.yml:/etc/grafana/provisioning/datasources/weft.yml:ro
      - ./metrics/dashboards.yml:/etc/grafana/provisioning/dashboards/weft.yml:ro
      - ../conf/grafana.json:/etc/grafana/dashboards/weft.json:ro
