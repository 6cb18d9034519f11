// Package httpapi is the HTTP API of a node: locks as JSON under /v1, for programs without a client of lockd, and for the page in the browser.
//
// It decides nothing. For each caller it has a client of its own node, connected within the process, that shows the credential or the certificate with which
// the caller has come. So the node allows, counts and audits a request as it would one over the client port.
//
// Holds are leases: HTTP has no session that could say that a program lives.
package httpapi
