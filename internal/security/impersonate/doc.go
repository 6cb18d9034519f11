// Package impersonate lets a client acquire locks on behalf of another party, which is passed in
// the request's context. The HTTP API uses it to attribute holds to its callers and to omit reads
// that they do not need. A gateway uses it to pass an overload on to its callers.
package impersonate
