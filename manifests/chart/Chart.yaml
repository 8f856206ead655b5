apiVersion: v2
name: forebay
description: Distributed cache for object stores on the disks of Kubernetes nodes
type: application
version: 0.2.0
appVersion: 0.2.0
# The validation rules of the CustomResourceDefinitions compare quantities.
kubeVersion: ">=1.29.0-0"
