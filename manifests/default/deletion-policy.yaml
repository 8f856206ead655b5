# In the foreground, the garbage collector would delete masters and workers at once, although the operator's finalizer keeps
# their CacheCluster. Argo CD deletes that way, and tries again until the Datasets are gone.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-cluster-in-use
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [DELETE]
  matchConditions:
  - name: takes-its-parts
    expression: "dyn(request.options).?propagationPolicy.orValue('') == 'Foreground'"
  validations:
  - expression: "dyn(oldObject).?status.?usedBy.?count.orValue(0) == 0"
    message: "Datasets use this CacheCluster, and a deletion in the foreground would stop it under them: delete those in status.usedBy first, or delete it in the background, which waits for them"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-cluster-in-use
spec:
  policyName: forebay-cluster-in-use
  validationActions: [Deny]
