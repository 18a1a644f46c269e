# The chart as an application of Argo CD: see docs/operating/argocd.md.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: meridian
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.org/meridian.git
    targetRevision: main
    path: deploy/helm/meridian
    helm:
      valueFiles: [values-prod.yaml]
      valuesObject:
        image: {repository: registry.example.org/meridian, tag: 0.6.0}
        tls:
          secrets: {node: meridian-node, router: meridian-router, admin: meridian-admin}
        auth: {adminTokenSecret: meridian-token}
  destination:
    server: https://kubernetes.default.svc
    namespace: meridian
  syncPolicy:
    automated:
      # The init job gets a new name with each image. Without pruning, the old job keeps the application OutOfSync.
      prune: true
    syncOptions: [ServerSideApply=true]
