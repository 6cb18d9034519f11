// Package tlscmd implements "lockd tls" and "lockd setup", which generate the certificates and the
// configuration of a secure cluster.
package tlscmd
