// Package impersonate lets a client acquire locks on behalf of another party, which is passed in
// the request's context. The HTTP API uses it to attribute holds to its callers, and a gateway to
// pass an overload on to its callers.
package impersonate
