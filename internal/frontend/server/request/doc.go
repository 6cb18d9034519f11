// Package request describes the requests of the client protocol and their results. The other parts
// of the server share its types.
//
// The table in types.go has a row for every request type: its permission, its audit options, and
// its conversion to a lock table command ([ToCommand]) or a query ([ToQuery]). Each request ends
// with a [Result]. A [Tracker] counts the requests in flight, and a [Tracer] records their spans.
package request
