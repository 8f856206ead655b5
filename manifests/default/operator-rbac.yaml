apiVersion: v1
kind: ServiceAccount
metadata:
  name: forebay-operator
---
# Objects without a namespace. No wildcards.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator-cluster
rules:
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  # Whether a worker that is told to stop will get a successor, and which workers to drain.
  resources: [nodes]
  verbs: [get, list, watch]
- apiGroups: [admissionregistration.k8s.io]
  # By it pods prefer nodes that hold what they mount. This one, and no other.
  resources: [mutatingadmissionpolicies, mutatingadmissionpolicybindings]
  resourceNames: [forebay-locality]
  verbs: [get, create, patch, delete]
- apiGroups: [admissionregistration.k8s.io]
  # Where the API server has no such policies: it asks. Deleted when it has.
  resources: [mutatingwebhookconfigurations]
  resourceNames: [forebay-locality]
  verbs: [get, create, patch, delete]
- apiGroups: [admissionregistration.k8s.io]
  # It has the API server refuse tiers in other directories of nodes than the operator allows. This one, and no other.
  resources: [validatingadmissionpolicies, validatingadmissionpolicybindings]
  resourceNames: [forebay-host-paths]
  verbs: [get, create, patch]
- apiGroups: [storage.k8s.io]
  # Those that give claims directories of Datasets.
  resources: [storageclasses]
  verbs: [list, watch]
- apiGroups: [storage.k8s.io]
  # They go with it.
  resources: [csidrivers]
  resourceNames: [csi.forebay.io]
  verbs: [get]
- apiGroups: [authentication.k8s.io]
  # Which pod asks for a certificate.
  resources: [tokenreviews]
  verbs: [create]
# What a user of the console may see.
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
- apiGroups: [""]
  # A condition tells Kubernetes that the workers of a deleted namespace have stopped. get: the users that OpenShift admits.
  resources: [namespaces/status]
  verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-operator-cluster
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: forebay-operator-cluster}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
---
# Objects in the namespaces that the operator serves: all, unless RoleBindings replace the ClusterRoleBinding (../README.md).
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator
rules:
- apiGroups: [forebay.io]
  resources: [cacheclusters, datasets, warmuppolicies]
  # patch: finalizers.
  verbs: [get, list, watch, patch]
- apiGroups: [forebay.io]
  resources: [cacheclusters/status, datasets/status, warmuppolicies/status]
  verbs: [patch]
- apiGroups: [forebay.io]
  # For owner references that block deletion, where the API server asks for it.
  resources: [cacheclusters/finalizers, datasets/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [statefulsets, daemonsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [configmaps, services, persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  # The capacity of expanded claims.
  resources: [persistentvolumeclaims/status]
  verbs: [patch]
# Users of the console prove their access with its tokens.
- apiGroups: [""]
  resources: [serviceaccounts]
  resourceNames: [forebay-console]
  verbs: [get, create, patch]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  # Which masters and workers do not run, and which nodes need a ticket for a volume.
  resources: [pods]
  # patch: the scheduling gate forebay.io/warmup. delete: restored pods of masters and workers.
  verbs: [list, watch, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
- apiGroups: [""]
  # Why pods of masters and workers are refused: only events say it.
  resources: [events]
  verbs: [list]
- apiGroups: [""]
  # The minimum size of the claim of a Dataset.
  resources: [limitranges]
  verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-operator
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: forebay-operator}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-webhook
rules:
- apiGroups: [discovery.k8s.io]
  # The way from the Services to the operator that acts.
  resources: [endpointslices]
  resourceNames: [forebay-webhook, forebay-events]
  verbs: [get, create, patch]
- apiGroups: [""]
  # The same for API servers before 1.34.
  resources: [endpoints]
  resourceNames: [forebay-webhook]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-webhook
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: forebay-operator-webhook}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-authority
rules:
- apiGroups: [""]
  # The authority that certifies masters, workers and nodes.
  resources: [secrets]
  verbs: [create]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [forebay-authority]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-authority
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: forebay-operator-authority}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: forebay-operator-lease
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [forebay-operator]
  verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: forebay-operator-lease
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: forebay-operator-lease}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
