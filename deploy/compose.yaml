# Runs three servers that find each other by UDP broadcast on a private network. Create a cluster key and a token in
# deploy/secrets/ as docs/operations.md#compose shows, and run this in the root of the project:
#
#   docker compose --project-name g-counter --file deploy/compose.yaml up --build --detach
#
# The servers are published on 127.0.0.1, on ports 8081 to 8083. That command does not apply a changed secret: for that, see
# docs/operations.md#change-or-upgrade-under-compose. To restore a backup, see docs/backups.md#restore-a-backup.

x-server: &server
  image: g-counter
  pull_policy: never
  secrets: [cluster-key, token]
  restart: unless-stopped
  # When a server stops, it gives requests in flight up to 5 s, and then sends its last changes to its peers.
  stop_grace_period: 15s
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: '3' }

x-environment: &environment
  CLUSTER_KEY_FILE: /run/secrets/cluster-key
  TOKEN_FILE: /run/secrets/token

services:
  node-1:
    <<: *server
    # Only one service builds the image: Compose fails if several export the same tag at once.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:24-bookworm-slim}
    environment:
      <<: *environment
      # A restore sets FIRST_NODE_ID in deploy/.env if the cluster begins with the backup of a standalone server.
      NODE_ID: ${FIRST_NODE_ID:-node-1}
      # Advertise the host name to peers, because a container may get a different IP address when it restarts.
      ADVERTISE: node-1:8080
    ports: ['127.0.0.1:${PORT_1:-8081}:8080']
    volumes: ['node-1:/data']
  node-2:
    <<: *server
    environment:
      <<: *environment
      NODE_ID: node-2
      ADVERTISE: node-2:8080
    ports: ['127.0.0.1:${PORT_2:-8082}:8080']
    volumes: ['node-2:/data']
  node-3:
    <<: *server
    environment:
      <<: *environment
      NODE_ID: node-3
      ADVERTISE: node-3:8080
    ports: ['127.0.0.1:${PORT_3:-8083}:8080']
    volumes: ['node-3:/data']

volumes:
  node-1:
  node-2:
  node-3:

secrets:
  cluster-key: { file: ./secrets/cluster-key }
  token: { file: ./secrets/token }
