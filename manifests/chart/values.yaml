# A new value needs its default in templates/_defaults.tpl too, and a comment above it, from which
# `make references UPDATE_DOCS=1` writes docs/reference/helm.md.

# Container image of all components. A CacheCluster can override it for its masters and workers.
image: forebay:dev

# Architecture of the image, if it has only one: amd64 or arm64. All pods of Forebay then run only on such nodes. "": on any.
architecture: ""

# Secrets with the credentials of the registry, such as [{name: registry}], in the namespace of the release. Masters and
# workers have their own: `template` in a CacheCluster.
imagePullSecrets: []

# Directories of nodes that CacheClusters may use as hostPath of a tier; subdirectories are not included. Workers write
# there with an image that the author of the CacheCluster chooses.
hostPaths: [/var/lib/forebay]

# Namespaces that the operator serves, such as [cache, team-a]; they must exist. It gets no rights in others. Empty: all.
watchNamespaces: []

# PriorityClass of masters, workers and gateways whose CacheCluster names none. The chart creates `forebay`, which
# preempts ordinary pods. "": the default priority of Kubernetes.
cachePriorityClassName: forebay

operator:
  # With two or more replicas, one is the leader and the others stand by; a PodDisruptionBudget is created.
  replicas: 1
  # Requests and limits of the operator.
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}
  # PriorityClass of the operator's pods.
  priorityClassName: system-cluster-critical
  # Labels of the nodes that may run the operator.
  nodeSelector: {kubernetes.io/os: linux}
  # Taints that the operator tolerates.
  tolerations: []
  # How the operator's replicas are spread over nodes or zones.
  topologySpreadConstraints: []

# DaemonSets that mount volumes. They must run on every node whose pods use a Dataset.
node:
  # Root directory of the kubelet. MicroK8s: /var/snap/microk8s/common/var/lib/kubelet.
  kubeletDir: /var/lib/kubelet
  # Labels of the nodes that can mount volumes. Must match every node whose pods use a Dataset.
  nodeSelector: {kubernetes.io/os: linux}
  # Taints that the node pods tolerate.
  tolerations:
  - operator: Exists
  # PriorityClass of the node pods.
  priorityClassName: system-node-critical
  # SELinux options of the keeper and the FUSE host. Nodes without SELinux ignore it.
  seLinuxOptions: {type: spc_t}
  keeper:
    # Requests and limits of the keeper, which keeps volumes mounted while the FUSE host is replaced.
    resources:
      requests: {cpu: 1m, memory: 16Mi}
      limits: {memory: 64Mi}
  fuse:
    # Memory for the caches and buffers of the FUSE host. Set it to half of the memory limit.
    memory: 512MiB
    # Requests and limits of the FUSE host, which serves all volumes of the node.
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {memory: 1Gi}
  csi:
    # Requests and limits of the CSI driver.
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 128Mi}

console:
  # Groups that may reach the console through the API server. What each user sees follows from the roles in a namespace.
  groups: ["system:authenticated"]

monitoring:
  # Creates PodMonitors and alerts for the Prometheus operator, and dashboards for Grafana.
  enabled: false
