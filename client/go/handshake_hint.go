package client

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
)

// withHandshakeHint adds the setting that most likely corrects a failed handshake to its error.
func withHandshakeHint(err error, config *tls.Config) error {
	if hint := handshakeHint(err, config); hint != "" {
		return fmt.Errorf("%w (%s)", err, hint)
	}
	return err
}

func handshakeHint(err error, config *tls.Config) string {
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, isWrongName := errors.AsType[x509.HostnameError](err)
	// A node rejects a handshake by closing the connection. A reset can overtake its TLS alert.
	_, isBroken := errors.AsType[*net.OpError](err)
	isClosed := isBroken || errors.Is(err, io.EOF)
	switch {
	case isUnknownCA:
		return "set " + caVariable + " or Config.CAFile to the cluster's CA certificate"
	case isWrongName:
		return "use an address in the certificate, or set " + serverNameVariable + " or Config.TLS.ServerName"
	case isClosed && config == nil:
		return "if the node uses TLS, set " + caVariable + " or Config.CAFile"
	case isClosed && len(config.Certificates) == 0 && config.GetClientCertificate == nil:
		return "if the node requires a client certificate, set " + certVariable + " and " + keyVariable +
			", or Config.CertFile and Config.KeyFile"
	}
	return ""
}
