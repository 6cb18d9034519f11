// Package gatewaycmd implements "lockd gateway": its flags, listeners, probes and shutdown. The
// packages under internal/gateway implement the protocols.
package gatewaycmd
