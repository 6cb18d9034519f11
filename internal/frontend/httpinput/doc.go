// Package httpinput reads the parameters of requests to the HTTP port.
//
// A parameter can be in the query string, in a JSON body or in a form. Parameter names match
// regardless of case, hyphens and underscores. On a [Strict] endpoint, a parameter may be repeated
// only with the same value, unless it is a list.
//
// Input is never dropped silently. In a strict part of a request (see [Strictness]), unknown or
// invalid input is an error. In the other parts, it is an error only if ignoring it is unsafe.
// Otherwise, the request succeeds and the response has a Warning header.
package httpinput
