// Package diagnose explains why a node or cluster is unavailable. It probes ports to distinguish
// common mistakes, such as a wrong port or a TLS mismatch, and defines the message and the remedy
// for each [Problem].
package diagnose
