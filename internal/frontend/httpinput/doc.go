// Package httpinput reads the parameters of requests to the HTTP port.
//
// A parameter can be in the query string, in a JSON body or in a form. Parameter names match
// regardless of case, hyphens and underscores.
//
// Input is never ignored. An unknown, repeated or invalid parameter is an error, and so is a
// parameter that is sent as a header.
package httpinput
