// Package apitypes defines the JSON types that the HTTP API and the CLI (with -o json) share, and
// maps client errors to HTTP status codes and exit codes. The JSON format is a stable interface:
// fields may be added, but are never removed or changed.
//
// Durations are whole milliseconds, in fields whose keys end in _ms. Times use RFC 3339 in UTC.
package apitypes
