# A smaller, independent cluster for a second site. Nothing replicates to it: it holds only what clients write to it.
cluster:
  shards: 64

nodes:
  count: 10
  cpu: 4
  memory: 16Gi
  disk: 1Ti
  shareHosts: false

routers:
  autoscale:
    enabled: true
    min: 2
    max: 10
  cpu: 2
  memory: 4Gi

monitoring:
  enabled: auto
