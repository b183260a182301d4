# The Helm chart of an Ottla cluster. README.md beside it says how to use it.
apiVersion: v2
name: ottla
description: A Kafka-compatible event streaming cluster
type: application
version: 0.7.0
appVersion: 0.7.0
# Node ids are pod indexes: that takes .spec.ordinals and the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
