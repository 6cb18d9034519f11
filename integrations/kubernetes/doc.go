// Package kubernetes tests packaging/helm and packaging/kubernetes.
//
// The tests strictly decode the manifests into the Kubernetes API types. The scenario tests then
// simulate the kubelet, the StatefulSet controller and cluster DNS. Each pod is a real process with
// its own IP address and root directory, configured only by its manifest. The scenarios require
// root and LOCKD_ROOT=1. Set LOCKD_LONG=1 to include the slow scenarios.
package kubernetes
