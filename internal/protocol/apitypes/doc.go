// Package apitypes is what lockd tells of locks as JSON: the command line with -o json, and the HTTP API. The shapes are promised to users: fields are only
// ever added.
//
// Durations are whole milliseconds in fields that end with _ms. Times are RFC 3339, in UTC.
package apitypes
