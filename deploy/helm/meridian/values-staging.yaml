cluster:
  shards: 16

nodes:
  count: 5
  cpu: 4
  memory: 8Gi
  disk: 500Gi
  shareHosts: false

routers:
  count: 2

monitoring:
  enabled: auto
