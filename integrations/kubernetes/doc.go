// Package kubernetes tests packaging/helm and packaging/kubernetes.
//
// The tests decode the manifests strictly into the API types. Then they play the parts of the kubelet, the StatefulSet controller and the
// cluster's DNS: each pod is a real process with its own address and root directory, configured by its manifest alone. This needs root
// and LOCKD_ROOT=1. LOCKD_LONG=1 adds the scenarios that take longer.
package kubernetes
