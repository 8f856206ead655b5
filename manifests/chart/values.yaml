# A new value needs its default in templates/_defaults.tpl too.

# Container image of all components. A CacheCluster can override it for its masters and workers.
image: forebay:dev

# Secrets with the credentials of the registry, such as [{name: registry}], in the namespace of the release. Masters and
# workers have their own: `template` in a CacheCluster.
imagePullSecrets: []

# Directories of nodes that CacheClusters may use as hostPath of a tier; subdirectories are not included. Workers write
# there with an image that the author of the CacheCluster chooses.
hostPaths: [/var/lib/forebay]

# Namespaces that the operator serves, such as [cache, team-a]; they must exist. It gets no rights in others. Empty: all.
watchNamespaces: []

operator:
  # With two or more replicas, one is the leader and the others stand by; a PodDisruptionBudget is created.
  replicas: 1
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  priorityClassName: system-cluster-critical
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: []
  topologySpreadConstraints: []

# DaemonSets that mount volumes. They must run on every node whose pods use a Dataset.
node:
  # Root directory of the kubelet. MicroK8s: /var/snap/microk8s/common/var/lib/kubelet.
  kubeletDir: /var/lib/kubelet
  nodeSelector: {kubernetes.io/os: linux}
  tolerations:
  - operator: Exists
  priorityClassName: system-node-critical
  # Of the keeper and the FUSE host. Nodes without SELinux ignore it.
  seLinuxOptions: {type: spc_t}
  # Keeps volumes mounted while the FUSE host is replaced.
  keeper:
    resources:
      requests: {cpu: 1m, memory: 16Mi}
      limits: {memory: 64Mi}
  # Serves all volumes of the node.
  fuse:
    # Memory for caches and buffers: half of the memory limit.
    memory: 512MiB
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {memory: 1Gi}
  csi:
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 128Mi}

console:
  # Groups that may reach the console through the API server. What each user sees follows from the roles in a namespace.
  groups: ["system:authenticated"]

# Creates PodMonitors and alerts for the Prometheus operator, and dashboards for Grafana.
monitoring:
  enabled: false

# `networkPolicy.enabled` and `networkPolicy.clusterNamespaces` are accepted and have no effect: NetworkPolicies are
# always created.
