# When a worker is replaced on a full node, a waiting pod takes its room. With this class, the worker gets it back.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: forebay
value: 1000000
description: Masters, workers and gateways of Forebay, without which pods cannot write.
