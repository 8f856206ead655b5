# The options anonymous and pathStyle may be booleans or quoted. The definition of Dataset has no such type, so their rules
# are here. The operator checks them again.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-dataset-options
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [datasets]
      operations: [CREATE, UPDATE]
  matchConditions:
  # A Dataset that is invalid already can still lose its finalizer.
  - name: spec-changes
    expression: "oldObject == null || object.spec != oldObject.spec"
  variables:
  # Secondary stores follow the same rules.
  - name: mounts
    expression: >-
      (object.spec.mounts.map(m, dyn(m)) + dyn(object.spec.mounts).filter(m, has(m.secondary)).map(m, m.secondary))
      .map(m, {'uri': dyn(m.uri), 'hasAuth': dyn(has(m.auth) || has(m.secretRef)),
      'options': has(m.options) ? dyn(m.options) : dyn({})})
  - name: isTrue
    expression: "[dyn(true), dyn('true')]"
  - name: isBoolean
    expression: "variables.isTrue + [dyn(false), dyn('false')]"
  validations:
  - expression: "variables.mounts.all(m, m.options.?anonymous.orValue(false) in variables.isBoolean)"
    message: the option anonymous must be true or false
  - expression: "variables.mounts.all(m, m.options.?pathStyle.orValue(false) in variables.isBoolean)"
    message: the option pathStyle must be true or false
  - expression: "variables.mounts.all(m, !has(m.options.anonymous) || !m.uri.matches('^(hdfs|pvc)://'))"
    message: the option anonymous is only for s3://, gs://, az:// and hf://
  - expression: "variables.mounts.all(m, !has(m.options.pathStyle) || m.uri.startsWith('s3://'))"
    message: the option pathStyle is only for s3://
  - expression: "variables.mounts.all(m, !m.hasAuth || !(m.options.?anonymous.orValue(false) in variables.isTrue))"
    message: "a mount can have only one of auth, secretRef and the option anonymous: true"
  - expression: >-
      has(object.spec.auth) || variables.mounts.all(m,
      m.hasAuth || m.uri.matches('^((hdfs|pvc|hf)://|scratch:)') || m.options.?anonymous.orValue(false) in variables.isTrue
      || m.options.?podIdentity.orValue(false) in variables.isTrue)
    message: each bucket requires auth, in its mount or for the whole Dataset
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-dataset-options
spec:
  policyName: forebay-dataset-options
  validationActions: [Deny]
