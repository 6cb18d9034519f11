// Package tlscmd implements "lockd tls", "lockd setup" and the Helm chart's "lockd
// kubernetes-secrets", which generate the certificates and the configuration of a secure cluster.
package tlscmd
