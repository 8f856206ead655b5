# What the operator asks of the API server, and nobody else's requests
# (make bench WHAT=operator-scale).
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: Metadata
  users: ["system:serviceaccount:forebay-system:forebay-operator"]
- level: None
