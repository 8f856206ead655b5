# Caches a directory of the claim `share`, such as one of NFS, Lustre or CephFS. Masters and workers cannot start while
# the share is down, so it has a CacheCluster of its own.
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: share}
spec:
  workers:
  - name: default
    tiers:
    - {medium: SSD, quota: 10Gi, hostPath: /var/lib/forebay}
  access: {namespaces: ["*"]}
  claims:
  - name: share
    access: {namespaces: [team-a]}
    writable: true
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: projects}
spec:
  clusterRef: {name: share}
  write: {mode: through}
  mounts:
  - uri: pvc://share/projects
