# Runs two servers that store their counters in a three-member etcd cluster, behind a proxy on 127.0.0.1:8080. Counting
# continues if one server or one etcd member fails. Put a token into deploy/secrets/token, and run this in the root of the
# project:
#
#   docker compose --project-name g-counter-etcd --file deploy/compose.etcd.yaml up --build --detach
#
# That command does not apply a changed token: for that, see docs/etcd.md#change-or-upgrade-under-compose. For
# backups, see docs/etcd.md#back-up-and-restore-under-compose.

x-any: &any
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  logging:
    driver: json-file
    options: { max-size: 10m, max-file: '3' }

x-etcd: &etcd
  <<: *any
  image: ${ETCD_IMAGE:-gcr.io/etcd-development/etcd:v3.5.36}
  # etcdctl limits its own request, so we leave Docker's timeout at its default of 30 s.
  healthcheck:
    test: [CMD, etcdctl, --endpoints=http://127.0.0.1:2379, endpoint, health]
    interval: 5s
    start_period: 30s

# Settings for all etcd members. Keep automatic compaction on, or etcd retains every deleted log entry and fills up.
x-etcd-environment: &etcd-environment
  ETCD_DATA_DIR: /etcd-data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
  ETCD_AUTO_COMPACTION_MODE: periodic
  ETCD_AUTO_COMPACTION_RETENTION: 1m
  ETCD_SNAPSHOT_COUNT: '10000'
  ETCD_QUOTA_BACKEND_BYTES: '2147483648'

x-server: &server
  <<: *any
  image: g-counter
  pull_policy: never
  environment:
    STORE: etcd://etcd-1,etcd-2,etcd-3
    TOKEN_FILE: /run/secrets/token
  secrets: [token]
  # When a server stops, it gives requests in flight up to 5 s to finish.
  stop_grace_period: 15s
  # Servers wait for etcd at startup anyway. This setting makes Compose stop them before it stops etcd.
  depends_on: [etcd-1, etcd-2, etcd-3]

services:
  etcd-1:
    <<: *etcd
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd-1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-1:2380
    volumes: ['etcd-1:/etcd-data']
  etcd-2:
    <<: *etcd
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd-2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-2:2380
    volumes: ['etcd-2:/etcd-data']
  etcd-3:
    <<: *etcd
    environment:
      <<: *etcd-environment
      ETCD_NAME: etcd-3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd-3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd-3:2380
    volumes: ['etcd-3:/etcd-data']

  server-1:
    <<: *server
    # Only one service builds the image: Compose fails if several export the same tag at once.
    build:
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        NODE_IMAGE: ${NODE_IMAGE:-node:24-bookworm-slim}
  server-2: *server

  proxy:
    <<: *any
    image: ${HAPROXY_IMAGE:-haproxy:3.0}
    ports: ['127.0.0.1:${PORT:-8080}:8080']
    volumes: ['./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro']
    # SIGUSR1 lets HAProxy finish the requests in flight. SIGTERM would abort them.
    stop_signal: SIGUSR1
    depends_on: [server-1, server-2]

volumes:
  etcd-1:
  etcd-2:
  etcd-3:

secrets:
  token: { file: ./secrets/token }
