# Identical containers, each of which runs one node and one copy of the job. To resize the job:
#   docker compose up -d --scale peer=6

services:
  # Creates the cluster key, the input and the store on the first start, and exits. The nodes run
  # as user 999.
  setup:
    image: weft-sdk
    pull_policy: never
    network_mode: none
    working_dir: /data
    command:
      - sh
      - -ec
      - |
        if ! test -d input; then
            rm -rf draft
            sh /generate draft ${ROWS:-3000000} 12
            mv draft input
        fi
        mkdir -p store
        umask 077
        test -s /run/secrets/weft.key || weft keys gen >/run/secrets/weft.key
        chown 999:999 store /run/secrets/weft.key
    volumes:
      - ./generate:/generate:ro
      - data:/data
      - secrets:/run/secrets

  peer:
    build: .
    command: run -- auctions --rate ${RATE:-5000} /data/input /data/store
    deploy:
      replicas: 2
    restart: on-failure # A copy exits with 0 only if the job is complete.
    # A copy waits up to 20 seconds for a commit, and leaves within 4 more. Its node may need 30.
    stop_grace_period: 60s
    depends_on:
      setup: {condition: service_completed_successfully}
    read_only: true
    environment:
      WEFT_CLUSTER_NAME: auctions
      # The name of a Compose service resolves to the addresses of all its containers.
      WEFT_CLUSTER_SEED: peer:7741
      WEFT_GOSSIP_BIND: 0.0.0.0:7741
      WEFT_SHUFFLE_BIND: 0.0.0.0:7742
      WEFT_SECURITY_KEY_FILE: /run/secrets/weft.key
    volumes:
      - data:/data
      - secrets:/run/secrets:ro

volumes:
  data:
  secrets:
