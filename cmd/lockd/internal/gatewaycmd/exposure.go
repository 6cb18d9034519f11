package gatewaycmd

import (
	"errors"
	"log/slog"
)

// A gatewayExposure describes which callers can reach a gateway, and how they are authenticated.
type gatewayExposure struct {
	isRemote          bool  // a Redis or Kubernetes listener is not on loopback
	hasIdentity       bool  // the gateway has its own credential or client certificate
	hasTLS            bool  // --tls-cert is set
	hasClientCA       bool  // --tls-client-ca is set
	requireCredential *bool // nil if --require-credential is not set
}

// check reports whether every caller needs a credential, and logs the risks of the configuration.
//
// A caller without a credential has the gateway's own identity. Only local processes and callers
// with a client certificate may use that identity, so check fails if --require-credential=false
// would extend it to other callers.
func (e gatewayExposure) check(log *slog.Logger) (requireCredential bool, err error) {
	isOpen := e.isRemote && !e.hasClientCA
	requireCredential = e.requireCredential != nil && *e.requireCredential
	switch {
	case !isOpen || requireCredential:
	case !e.hasIdentity:
		log.Warn("remote callers need no credential and have the permissions of anonymous clients; " +
			"to restrict them, use --require-credential or --tls-client-ca")
	case e.requireCredential != nil:
		return false, errors.New("cannot be false, because any host could then use the gateway's own credential " +
			"or certificate; listen on loopback or set --tls-client-ca")
	default:
		requireCredential = true
		log.Info("callers need a credential, because a listener is not on loopback and --tls-client-ca is not set")
	}
	if e.isRemote && !e.hasTLS {
		log.Warn("remote callers send their credentials in plaintext; to enable TLS, use --tls-cert and --tls-key")
	}
	return requireCredential, nil
}
