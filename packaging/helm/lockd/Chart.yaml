apiVersion: v2
name: lockd
description: Distributed locks and leader election
type: application
version: 0.1.0
appVersion: dev
kubeVersion: ">=1.30.0-0"
