apiVersion: v2
name: meridian
description: Replicated time-series database that takes InfluxDB line protocol and gRPC
type: application
version: 0.6.0
appVersion: "0.6.0"
# 1.30 is the first version with `preStop.sleep`, which an image without a shell needs.
kubeVersion: ">=1.30.0-0"
annotations:
  # The manifests are checked against this version and against the oldest one.
  newest-kubernetes: "1.37"
