// Package leases tests the Kubernetes Lease API of "lockd gateway" with unmodified clients:
// client-go, kube-controller-manager and kubectl.
package leases
