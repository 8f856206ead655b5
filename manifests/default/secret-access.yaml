# The operator reads only the Secrets that Datasets and backups refer to, the encryption key of each CacheCluster and the keys of its
# gateway, each by its name. RBAC cannot express that without listing all names, so there are two options:
#
# - As configured here, Datasets work in every namespace, and the operator's ServiceAccount can read all Secrets.
# - To restrict it, remove the ClusterRoleBinding, and bind the ClusterRole by a RoleBinding in each namespace that has
#   CacheClusters, Datasets, or claims that a gateway serves. In other namespaces, Datasets have the condition Ready=False
#   with reason SecretUnreadable, and claims get no keys.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: forebay-operator-secrets
rules:
- apiGroups: [""]
  resources: [secrets]
  # create, patch: the key of a CacheCluster, and its rotation. With delete: the keys of gateways.
  verbs: [list, watch, create, patch, delete]
- apiGroups: [""]
  # For Datasets with auth.serviceAccountName, always with the audience of a cloud.
  resources: [serviceaccounts/token]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: forebay-operator-secrets
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: forebay-operator-secrets}
subjects:
- {kind: ServiceAccount, name: forebay-operator, namespace: forebay-system}
---
# The author of a Dataset must be allowed to read its Secrets, and to create tokens of its ServiceAccounts. Otherwise, the
# operator could be used to bypass RBAC by sending credentials to another endpoint. Checked when a mount gets other
# credentials, another store or another queue, and when a webhook gets another Secret.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-dataset-secrets
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [datasets]
      operations: [CREATE, UPDATE]
  variables:
  # Exactly the values for which the operator sends no credentials.
  - name: isTrue
    expression: "[dyn(true), dyn('true')]"
  # The new spec, and the old one if there is one.
  - name: specs
    expression: "oldObject == null ? [dyn(object.spec)] : [dyn(object.spec), dyn(oldObject.spec)]"
  # For each store and queue of a spec: its Secret, its ServiceAccount, and where they are sent. s is a store and its queue, if
  # any. A store that becomes the secondary one keeps its entry.
  - name: uses
    expression: >-
      variables.specs.map(spec, (
      spec.mounts.map(m, [m, dyn('')]) +
      spec.mounts.filter(m, has(m.secondary)).map(m, [m.secondary, dyn('')]) +
      spec.mounts.filter(m, has(m.events) && !has(m.events.webhook) && !has(m.events.feed)).map(m, [m, m.events])
      ).filter(s, !(s[0].?options.?anonymous.orValue(false) in variables.isTrue)).map(s, [
      dyn(has(s[0].secretRef) ? s[0].secretRef.name : (has(s[0].auth) ? s[0] : spec).?auth.?secretRef.?name.orValue('')),
      dyn(has(s[0].secretRef) ? '' : (has(s[0].auth) ? s[0] : spec).?auth.?serviceAccountName.orValue('')),
      dyn(s[0].uri), dyn(s[1]), dyn(s[0].?options.?endpoint.orValue('')), dyn(s[0].?options.?region.orValue('')),
      dyn(s[0].?options.?account.orValue('')), dyn(s[0].?options.?tokenEndpoint.orValue('')),
      dyn(s[0].?options.?roleArn.orValue('')), dyn(s[0].?options.?identityProvider.orValue('')),
      dyn(s[0].?options.?gkeCluster.orValue('')), dyn(s[0].?options.?impersonate.orValue('')),
      dyn(s[0].?options.?impersonationEndpoint.orValue('')),
      dyn(s[0].?options.?tenantId.orValue('')), dyn(s[0].?options.?clientId.orValue(''))]))
  - name: newUses
    expression: "variables.uses[0].filter(s, oldObject == null || !(s in variables.uses[1]))"
  - name: secrets
    expression: "variables.newUses.filter(s, s[0] != '').map(s, s[0])"
  - name: accounts
    expression: "variables.newUses.filter(s, s[1] != '').map(s, s[1])"
  # The Secrets of webhooks, which would confirm guesses of their tokens.
  - name: tokens
    expression: "variables.specs.map(spec, spec.mounts.map(m, m.?events.?webhook.?secretRef.?name.orValue('')))"
  - name: newTokens
    expression: "variables.tokens[0].filter(n, n != '' && (oldObject == null || !(n in variables.tokens[1])))"
  # An expression can afford only two checks, so the right to all names is checked first.
  - name: anySecrets
    expression: "authorizer.group('').resource('secrets').namespace(object.metadata.namespace).check('get').allowed()"
  - name: anyAccounts
    expression: "authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).check('create').allowed()"
  validations:
  - expression: >-
      variables.secrets.size() == 0 || variables.anySecrets ||
      ([variables.secrets[0]] + variables.secrets.filter(n, n != variables.secrets[0])).all(n,
      authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(n).check('get').allowed())
    messageExpression: "'a Dataset can only use Secrets that its author may read, and you may not read ' + variables.secrets.join(', ')"
    reason: Forbidden
  - expression: >-
      variables.newTokens.size() == 0 || variables.anySecrets ||
      ([variables.newTokens[0]] + variables.newTokens.filter(n, n != variables.newTokens[0])).all(n,
      authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(n).check('get').allowed())
    messageExpression: "'a webhook can only use a Secret that the author of the Dataset may read, and you may not read ' + variables.newTokens.join(', ')"
    reason: Forbidden
  - expression: >-
      variables.accounts.size() == 0 || variables.anyAccounts ||
      ([variables.accounts[0]] + variables.accounts.filter(n, n != variables.accounts[0])).all(n,
      authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(n).check('create').allowed())
    messageExpression: "'a Dataset can only use ServiceAccounts whose tokens its author may create, and you may not create those of ' + variables.accounts.join(', ')"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-dataset-secrets
spec:
  policyName: forebay-dataset-secrets
  validationActions: [Deny]
---
# The author of a CacheCluster chooses the image of its gateways, which could send the key of spec.gateway.tls anywhere. So
# the author must be allowed to read that Secret. Checked when its name or the image changes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-gateway-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [CREATE, UPDATE]
  variables:
  - name: secret
    expression: "dyn(object.spec).?gateway.?tls.?secretName.orValue('')"
  - name: isUnchanged
    expression: >-
      oldObject != null && dyn(oldObject.spec).?gateway.?tls.?secretName.orValue('') == variables.secret &&
      oldObject.spec.?image.orValue('') == object.spec.?image.orValue('')
  validations:
  - expression: >-
      variables.secret == '' || variables.isUnchanged ||
      authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: "'a gateway can only use a Secret that the author of the CacheCluster may read, and you may not read ' + variables.secret"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-gateway-secret
spec:
  policyName: forebay-gateway-secret
  validationActions: [Deny]
---
# The same holds for the credentials of spec.masters.backup. Checked when that field or the image changes.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-backup-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [CREATE, UPDATE]
  variables:
  - name: secret
    expression: "dyn(object.spec).?masters.?backup.?auth.?secretRef.?name.orValue('')"
  - name: account
    expression: "dyn(object.spec).?masters.?backup.?auth.?serviceAccountName.orValue('')"
  - name: isUnchanged
    expression: >-
      oldObject != null && dyn(oldObject.spec).?masters.?backup == dyn(object.spec).?masters.?backup &&
      oldObject.spec.?image.orValue('') == object.spec.?image.orValue('')
  validations:
  - expression: >-
      variables.secret == '' || variables.isUnchanged ||
      authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: "'backups can only use a Secret that the author of the CacheCluster may read, and you may not read ' + variables.secret"
    reason: Forbidden
  - expression: >-
      variables.account == '' || variables.isUnchanged ||
      authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(variables.account).check('create').allowed()
    messageExpression: "'backups can only use a ServiceAccount whose tokens the author of the CacheCluster may create, and you may not create those of ' + variables.account"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-backup-secret
spec:
  policyName: forebay-backup-secret
  validationActions: [Deny]
---
# The same holds for the credentials of spec.masters.restoreFrom.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-restore-secret
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [CREATE, UPDATE]
  variables:
  - name: secret
    expression: "dyn(object.spec).?masters.?restoreFrom.?auth.?secretRef.?name.orValue('')"
  - name: account
    expression: "dyn(object.spec).?masters.?restoreFrom.?auth.?serviceAccountName.orValue('')"
  - name: isUnchanged
    expression: >-
      oldObject != null && dyn(oldObject.spec).?masters.?restoreFrom == dyn(object.spec).?masters.?restoreFrom &&
      oldObject.spec.?image.orValue('') == object.spec.?image.orValue('')
  validations:
  - expression: >-
      variables.secret == '' || variables.isUnchanged ||
      authorizer.group('').resource('secrets').namespace(object.metadata.namespace).name(variables.secret).check('get').allowed()
    messageExpression: "'restoreFrom can only use a Secret that the author of the CacheCluster may read, and you may not read ' + variables.secret"
    reason: Forbidden
  - expression: >-
      variables.account == '' || variables.isUnchanged ||
      authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(variables.account).check('create').allowed()
    messageExpression: "'restoreFrom can only use a ServiceAccount whose tokens the author of the CacheCluster may create, and you may not create those of ' + variables.account"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-restore-secret
spec:
  policyName: forebay-restore-secret
  validationActions: [Deny]
---
# The image of a CacheCluster gets the cloud identity of the ServiceAccounts of its pods. So its author must be allowed to
# create their tokens. Checked when one is added, and when the image or the variables change.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-pod-accounts
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [CREATE, UPDATE]
  variables:
  - name: specs
    expression: "oldObject == null ? [dyn(object.spec)] : [dyn(object.spec), dyn(oldObject.spec)]"
  # For the masters and each group of workers of a spec: the ServiceAccount, the image and the variables.
  - name: uses
    expression: >-
      variables.specs.map(spec, ((has(spec.masters) ? [dyn(spec.masters)] : []) + spec.workers.map(w, dyn(w))).map(p, [
      dyn(p.?template.?spec.?serviceAccountName.orValue('')), dyn(spec.?image.orValue('')), dyn(p.?env.orValue([]))]))
  - name: accounts
    expression: "variables.uses[0].filter(u, u[0] != '' && (oldObject == null || !(u in variables.uses[1]))).map(u, u[0])"
  # An expression can afford only two checks, so the right to all names is checked first.
  - name: anyAccounts
    expression: "authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).check('create').allowed()"
  validations:
  - expression: >-
      variables.accounts.size() == 0 || variables.anyAccounts ||
      ([variables.accounts[0]] + variables.accounts.filter(n, n != variables.accounts[0])).all(n,
      authorizer.group('').resource('serviceaccounts').subresource('token').namespace(object.metadata.namespace).name(n).check('create').allowed())
    messageExpression: "'masters and workers can only use ServiceAccounts whose tokens the author of the CacheCluster may create, and you may not create those of ' + variables.accounts.join(', ')"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-pod-accounts
spec:
  policyName: forebay-pod-accounts
  validationActions: [Deny]
---
# A default CacheCluster gets the credentials of Datasets that have not named it. So the owner of one namespace cannot make
# one, or extend it to further namespaces.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: forebay-default-cluster
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [forebay.io]
      apiVersions: ["*"]
      resources: [cacheclusters]
      operations: [CREATE, UPDATE]
  variables:
  - name: isUnchanged
    expression: >-
      oldObject != null && dyn(oldObject.spec).?isDefault.orValue(false) &&
      dyn(oldObject.spec).?access == dyn(object.spec).?access
  validations:
  - expression: >-
      !dyn(object.spec).?isDefault.orValue(false) || variables.isUnchanged ||
      authorizer.group('forebay.io').resource('cacheclusters').check('update').allowed()
    message: to set isDefault, or to change access of a default CacheCluster, you must be allowed to update CacheClusters in all namespaces
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: forebay-default-cluster
spec:
  policyName: forebay-default-cluster
  validationActions: [Deny]
