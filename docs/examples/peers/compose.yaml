# Any number of identical containers, each of which runs one node and one copy of the program:
#   docker compose up --build -d --scale peer=6

services:
  # Generates the cluster key, the access token and the token for the metrics on the first start,
  # and exits. The nodes run as user 999.
  key:
    image: weft-sdk
    pull_policy: never
    network_mode: none
    working_dir: /run/secrets
    command:
      - sh
      - -ec
      - |
        umask 077
        test -s weft.key || weft keys gen >weft.key
        test -s admin.token || weft keys gen >admin.token
        (printf metrics: && tr -d '\n' <admin.token) | sha256sum | cut -c 1-64 >metrics.token
        chown 999:999 weft.key admin.token
    volumes:
      - secrets:/run/secrets

  peer:
    build: .
    deploy:
      replicas: 3
    restart: unless-stopped
    stop_grace_period: 40s # A node leaves within 30 seconds after its program has exited.
    depends_on:
      key: {condition: service_completed_successfully}
    read_only: true
    volumes:
      # A mount of the file alone would keep its old contents when an editor replaces the file.
      - ./config:/etc/weft:ro
      - secrets:/run/secrets:ro

  # A node without a program, which keeps the console at one address while the peers come and go.
  console:
    image: weft
    pull_policy: never
    hostname: console
    restart: unless-stopped
    depends_on:
      key: {condition: service_completed_successfully}
    read_only: true
    environment:
      WEFT_NODE_DATA_DIR: ""
    ports:
      - 127.0.0.1:${CONSOLE_PORT-7743}:7743
    volumes:
      - ./config:/etc/weft:ro
      - secrets:/run/secrets:ro

volumes:
  secrets:
