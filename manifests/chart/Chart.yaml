apiVersion: v2
name: forebay
description: Distributed cache for object stores on the disks of Kubernetes nodes
type: application
version: 0.6.0
appVersion: 0.6.0
# The first version with ValidatingAdmissionPolicies in admissionregistration.k8s.io/v1.
kubeVersion: ">=1.30.0-0"
