# With three masters, jobs and the move go on when one of them fails.
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: migration}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers:
    - {medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay}
