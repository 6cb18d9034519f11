// Package tlsmux serves TLS and plaintext on one port while TLS is being enabled or disabled on a
// running cluster. It also records the clients that would be rejected once TLS is required.
//
// A Listener starts no goroutine. The protocol of a connection is detected by its first read, so
// the server's limits and deadlines also apply to a peer that sends nothing.
package tlsmux
