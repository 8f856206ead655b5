# Who may connect to the operator and to the pods of the nodes. What goes on on a node goes through Unix sockets. The operator
# writes the policy of masters and workers, in the namespace of each CacheCluster. Policies add up: one of yours opens what
# these close.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-operator
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: operator}
  policyTypes: [Ingress]
  ingress:
  # Metrics name the Datasets of all tenants.
  - from:
    - namespaceSelector: {matchLabels: {forebay.io/metrics: allowed}}
    ports:
    - {port: 7301, protocol: TCP}
  # Masters and workers get their certificates, in every namespace.
  - from:
    - namespaceSelector: {}
    ports:
    - {port: 7303, protocol: TCP}
  # Under stores post their events, from any namespace or through an ingress controller.
  - from:
    - namespaceSelector: {}
    ports:
    - {port: 7305, protocol: TCP}
  # The API server asks the webhook, from outside the network of pods: no selector selects it.
  - ports:
    - {port: 7302, protocol: TCP}
    - {port: 7304, protocol: TCP}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-node
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: forebay, app.kubernetes.io/component: node}
  policyTypes: [Ingress]
  ingress:
  - from:
    - namespaceSelector: {matchLabels: {forebay.io/metrics: allowed}}
    ports:
    - {port: 7201, protocol: TCP}
    - {port: 7202, protocol: TCP}
---
# The keeper, and what erases disks, have no use for a network.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: forebay-offline
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: forebay}
    matchExpressions:
    - {key: app.kubernetes.io/component, operator: In, values: [keeper, eraser]}
  policyTypes: [Ingress, Egress]
