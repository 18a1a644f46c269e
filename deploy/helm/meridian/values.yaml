image:
  # Name under which your registry has the image that deploy/Dockerfile builds.
  repository: meridian
  # Empty: the version of Meridian that this chart was made for.
  tag: ""
  # Names of Secrets in the same namespace, with the login of the registry.
  pullSecrets: []

cluster:
  # These two are fixed once the cluster has begun. With fewer nodes than copies, each node has one.
  shards: 8
  copies: 3
  # HOST:PORT of each node that other releases run for the same cluster.
  peers: []
  # Exactly one release of a cluster begins it.
  init: true

nodes:
  count: 3
  # City in which this release runs. A node never changes its region.
  region: default
  # Empty: the pod's label topology.kubernetes.io/zone, which Kubernetes sets from 1.35 on.
  zone: ""
  # Requested, but no limit: a node that has to wait for its next slice of time loses its shards to others.
  cpu: 2
  # Request and limit. Writes wait when a quarter of it is full of points that are in no file yet.
  memory: 4Gi
  disk: 100Gi
  # Empty: the default class of the Kubernetes cluster.
  storageClass: ""
  # False: a node stays pending if every host has one already.
  shareHosts: true
  # DNS name of the nodes' Service as all other nodes and routers resolve it. Empty: its name within the namespace.
  domain: ""
  # An upgrade leaves pods with a lower number as they are.
  partition: 0
  # Other settings of docs/config.md, such as log_bytes: 4GiB.
  settings: {}
  nodeSelector: {}
  tolerations: []

routers:
  # Not used with autoscale.
  count: 2
  autoscale:
    # If you turn it on later, there is a single router for some seconds, until the autoscaler acts.
    enabled: false
    min: 2
    max: 10
    # Part of `cpu` that is in use on average, in percent.
    target: 70
  cpu: 1
  # Request and limit. Large queries are refused when all of them have reserved an eighth of it.
  memory: 2Gi
  service:
    type: ClusterIP
    annotations: {}
  # Other settings of docs/config.md, such as auto_create_databases: true.
  settings: {}
  nodeSelector: {}
  tolerations: []

log:
  # Such as meridian_raft=debug. Empty: what an operator needs.
  filter: ""
  # text or json
  format: text

networkPolicy:
  enabled: true
  # Address ranges of pods in other Kubernetes clusters that belong to the same Meridian cluster.
  peers: []

monitoring:
  # Creates ServiceMonitor, alerts and dashboards. Needs the Prometheus operator.
  enabled: false
  # By these labels, Prometheus finds the monitor and the alerts.
  labels: {}
  # Label `cluster` of all metrics, the same in each region. Empty: the release's name.
  cluster: ""
