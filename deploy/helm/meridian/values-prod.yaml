cluster:
  shards: 64

nodes:
  count: 20
  cpu: 8
  memory: 32Gi
  disk: 2Ti
  shareHosts: false

routers:
  autoscale:
    enabled: true
    min: 4
    max: 20
  cpu: 2
  memory: 4Gi

monitoring:
  enabled: auto
