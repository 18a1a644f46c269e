# Three storage nodes, a router and their monitoring on one machine: docker compose up --detach
# The router takes the name and the port of InfluxDB, so that what writes to http://influxdb:8086 finds it.
name: meridian

x-meridian: &meridian
  image: ${MERIDIAN_IMAGE:-meridian}
  # node-1 alone builds or pulls the image: concurrent builds of one tag can fail.
  pull_policy: never
  read_only: true
  networks: [timeseries-network]

# Nodes find each other in any order, so no service waits for another one.
x-node: &node
  <<: *meridian
  restart: unless-stopped
  # A node that is told to stop hands over what it leads and writes its memory to files first.
  stop_grace_period: 60s
  healthcheck: { test: [CMD, /meridian, smoke, --quick, "127.0.0.1:7174"], interval: 10s, start_period: 60s }

x-node-environment: &node-environment
  MERIDIAN_JOIN: node-1:7172,node-2:7172,node-3:7172
  MERIDIAN_LISTEN_DATA: 0.0.0.0:7172
  MERIDIAN_LISTEN_RAFT: 0.0.0.0:7173
  MERIDIAN_LISTEN_HTTP: 0.0.0.0:7174
  MERIDIAN_INSECURE_LISTEN: "true"
  MERIDIAN_MEMORY_BYTES: 256MiB

services:
  node-1:
    <<: *node
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    pull_policy: missing
    command: [node]
    environment: { <<: *node-environment, MERIDIAN_ADVERTISE: node-1, MERIDIAN_REGION: a }
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    command: [node]
    environment: { <<: *node-environment, MERIDIAN_ADVERTISE: node-2, MERIDIAN_REGION: b }
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    command: [node]
    environment: { <<: *node-environment, MERIDIAN_ADVERTISE: node-3, MERIDIAN_REGION: c }
    volumes: ["node-3:/data"]

  # Begins the cluster at the first start, and changes nothing at any later one.
  init:
    <<: *meridian
    restart: on-failure
    healthcheck: { disable: true }
    command: [cluster, init, --if-absent, --server=node-1:7172, --nodes=3, --shards=8, --wait=5m]

  influxdb:
    <<: *meridian
    restart: unless-stopped
    # A router finishes the requests under way first.
    stop_grace_period: 60s
    command: [router, --auto-create-databases]
    environment:
      MERIDIAN_NODES: node-1:7172,node-2:7172,node-3:7172
      MERIDIAN_HTTP: 0.0.0.0:8086
      MERIDIAN_GRPC: 0.0.0.0:7171
      MERIDIAN_POSTGRES: 0.0.0.0:7432
      MERIDIAN_INSECURE_LISTEN: "true"
    healthcheck: { test: [CMD, /meridian, smoke, --quick, "127.0.0.1:8086"], interval: 10s, start_period: 60s }
    ports: ["127.0.0.1:8086:8086", "127.0.0.1:7171:7171", "127.0.0.1:7432:7432"]

  prometheus:
    image: docker.io/prom/prometheus:v3.5.0
    restart: unless-stopped
    volumes:
      - ./prometheus/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../helm/meridian/files/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus
    networks: [timeseries-network]
    ports: ["127.0.0.1:9090:9090"]

  grafana:
    image: docker.io/grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GF_SECURITY_ADMIN_PASSWORD:-admin}
    volumes:
      - ./grafana/datasources:/etc/grafana/provisioning/datasources:ro
      - ./grafana/dashboards:/etc/grafana/provisioning/dashboards:ro
      - ../helm/meridian/files/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    networks: [timeseries-network]
    ports: ["127.0.0.1:3000:3000"]

volumes: { node-1: {}, node-2: {}, node-3: {}, prometheus: {}, grafana: {} }

networks:
  timeseries-network: { name: timeseries-network }
