# The PageRank of docs/learn/pagerank.md, in any number of identical containers. Each container runs
# one node and one member of the group. In this directory:
#   MEMBERS=5 docker compose up
# docs/operate/containers.md explains this file.

services:
  secrets:
    extends: {file: ../nodes.yaml, service: secrets}
    command: [key]

  member:
    image: weft-pagerank
    pull_policy: never
    build:
      context: ../..
      dockerfile: docker/Dockerfile
      target: pagerank
    # MEMBERS sets both the size of the group and the number of containers, so do not use --scale.
    command: run -- pagerank ${MEMBERS:-3} /edges.txt
    environment:
      WEFT_JOB: pagerank-${MEMBERS:-3} # Only members with the same value form a group.
    deploy:
      replicas: ${MEMBERS:-3}
    # When one member is lost, the others fail too. A member that has finished stays stopped.
    restart: on-failure:10
    stop_grace_period: 35s # A node leaves within 30 seconds after its program has exited.
    depends_on:
      secrets: {condition: service_completed_successfully}
    read_only: true
    volumes:
      - ./weft.ini:/etc/weft/weft.ini:ro
      - secrets:/run/secrets:ro
      # The members share this volume, because a new container may get another rank.
      - snapshots:/snapshots

volumes:
  secrets:
  snapshots:
