apiVersion: v2
name: lockd
description: Distributed locks and leader election
type: application
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
