# The three nodes of nodes.yaml, in a project whose volumes are separate from those of
# ../compose.yaml. In the root of the source tree:
#   docker compose -f docker/compose.yaml up -d
#   docker compose -f docker/compose.yaml exec a weft members
# With `--profile metrics` before `up`, Prometheus (http://127.0.0.1:9090) and Grafana
# (http://127.0.0.1:3000) run beside them. Both images come from a registry.

x-node: &node
  depends_on:
    secrets: {condition: service_completed_successfully}

services:
  secrets:
    extends: {file: nodes.yaml, service: secrets}
    environment:
      COMPOSE_COMMAND: docker compose -f docker/compose.yaml # The log's advice begins with this.
    volumes: ["metrics-token:/run/metrics"]
  a:
    <<: *node
    extends: {file: nodes.yaml, service: a}
  b:
    <<: *node
    extends: {file: nodes.yaml, service: b}
  c:
    <<: *node
    extends: {file: nodes.yaml, service: c}
  prometheus:
    profiles: [metrics]
    restart: unless-stopped
    image: prom/prometheus
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./metrics/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../conf/alerts.yml:/etc/prometheus/alerts.yml:ro
      - metrics-token:/run/metrics:ro
  grafana:
    profiles: [metrics]
    restart: unless-stopped
    image: grafana/grafana
    ports: ["127.0.0.1:3000:3000"]
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true" # the port is open to this host alone
    volumes:
      - ./metrics/source.yml:/etc/grafana/provisioning/datasources/weft.yml:ro
      - ./metrics/dashboards.yml:/etc/grafana/provisioning/dashboards/weft.yml:ro
      - ../conf/grafana.json:/etc/grafana/dashboards/weft.json:ro

volumes:
  secrets:
  metrics-token:
  a-data:
  a-socket:
  b-data:
  b-socket:
  c-data:
  c-socket:
