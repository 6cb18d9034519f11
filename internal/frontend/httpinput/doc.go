// Package httpinput reads the parameters of requests to the HTTP port.
//
// A parameter can be in the query string, in a JSON body or in a form. Parameter names match
// regardless of case, hyphens and underscores. A parameter may be repeated only with the same
// value, unless it is a list. With [StrictBody], the last of several JSON members wins.
//
// Unknown input is never dropped silently. It is rejected if the endpoint is strict (see
// [Strictness]) or if it resembles a real parameter. Otherwise, the request succeeds and the
// response has a Warning header.
package httpinput
