package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
)

// Server returns a server's TLS configuration. If s has a CA file, clients need a certificate from
// one of its CAs.
//
// If nodes is not nil, the server also accepts node certificates from the CAs of that store. In
// that case the server requests a certificate even if s has no CA file, so that nodes.CheckNode can
// identify nodes.
func (s *Store) Server(nodes *Store) (*tls.Config, error) {
	if s.opts.Cert == "" {
		return nil, errors.New("a server needs a certificate and a key")
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			config := s.serverConfig(nil)
			config.VerifyPeerCertificate = s.clients.observe
			switch {
			case nodes == nil:
			case config.ClientAuth == tls.NoClientCert:
				config.ClientAuth, config.ClientCAs = tls.RequestClientCert, nodes.current.Load().caPool
			default:
				s.acceptNodes(config, nodes)
			}
			return config, nil
		},
	}, nil
}

// acceptNodes extends a configuration that verifies clients so that it also accepts nodes, which
// forward requests over the client port. A certificate from a node CA is rejected unless it
// contains the node name.
func (s *Store) acceptNodes(config *tls.Config, nodes *Store) {
	clientCAs := s.current.Load().roots
	config.ClientCAs = x509.NewCertPool()
	for _, ca := range slices.Concat(clientCAs, nodes.current.Load().roots) {
		config.ClientCAs.AddCert(ca)
	}
	isClient := func(chain []*x509.Certificate) bool {
		return slices.ContainsFunc(clientCAs, chain[len(chain)-1].Equal)
	}
	config.VerifyConnection = func(state tls.ConnectionState) error {
		// ClientAuth determines whether the certificate may be missing.
		if len(state.PeerCertificates) == 0 || slices.ContainsFunc(state.VerifiedChains, isClient) {
			return nil
		}
		return nodes.CheckNode(state)
	}
}

// Peer returns the TLS configuration for both ends of a connection between nodes. Each end must
// present a certificate from a trusted CA that contains the name Options.Node. The dialed host is
// not verified.
func (s *Store) Peer() (*tls.Config, error) {
	if s.opts.Node == "" {
		return nil, errors.New("Options.Node is required to distinguish nodes from clients")
	}
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			return s.serverConfig(s.CheckNode), nil
		},
		ServerName:           s.opts.Node,
		GetClientCertificate: s.clientCertificate,
		InsecureSkipVerify:   true, // VerifyConnection verifies against the current CAs
		VerifyConnection: func(state tls.ConnectionState) error {
			return s.verifyNode(state, x509.ExtKeyUsageServerAuth)
		},
	}, nil
}

// serverConfig returns the configuration for one handshake. If verify is not nil, it performs an
// additional check of the client.
func (s *Store) serverConfig(verify func(tls.ConnectionState) error) *tls.Config {
	m := s.current.Load()
	config := &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		Certificates:           []tls.Certificate{*m.certificate},
		VerifyConnection:       verify,
	}
	if m.caPool != nil {
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, m.caPool
	}
	return config
}

// clientCertificate implements tls.Config.GetClientCertificate. It returns an empty certificate if
// the store has none.
func (s *Store) clientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if c := s.current.Load().certificate; c != nil {
		return c, nil
	}
	return new(tls.Certificate), nil
}

// CheckNode verifies that the client of a connection is a node. It returns an error if the
// certificate is missing, is not from a trusted CA, or lacks the node name.
func (s *Store) CheckNode(state tls.ConnectionState) error {
	return s.verifyNode(state, x509.ExtKeyUsageClientAuth)
}

// verifyNode verifies the peer's certificate against the current CAs, and checks that it contains
// the node name.
func (s *Store) verifyNode(state tls.ConnectionState, usage x509.ExtKeyUsage) error {
	if len(state.PeerCertificates) == 0 {
		return errors.New("missing certificate: this operation requires a node certificate")
	}
	intermediates := x509.NewCertPool()
	for _, c := range state.PeerCertificates[1:] {
		intermediates.AddCert(c)
	}
	leaf := state.PeerCertificates[0]
	_, err := leaf.Verify(x509.VerifyOptions{
		Roots: s.current.Load().caPool, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return fmt.Errorf("certificate %q is not a valid node certificate: %w", leaf.Subject.CommonName,
			s.addCASource(err))
	}
	if err := leaf.VerifyHostname(s.opts.Node); err != nil {
		return &nodeNameError{subject: leaf.Subject.CommonName, name: s.opts.Node, cause: err}
	}
	return nil
}

// nodeNameError is the error for a valid certificate that lacks the name of the cluster's nodes.
type nodeNameError struct {
	subject, name string
	cause         error // an x509.HostnameError
}

func (e *nodeNameError) Error() string {
	return fmt.Sprintf("certificate %q is not a valid node certificate: it lacks the name %s", e.subject, e.name)
}

func (e *nodeNameError) Unwrap() error { return e.cause }

// addCASource adds the source of the trusted CAs to an unknown-authority error. It returns other
// errors unchanged.
func (s *Store) addCASource(err error) error {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); !ok {
		return err
	}
	if s.opts.CA == "" {
		return fmt.Errorf("%w (using the system's CAs, because no CA file is set)", err)
	}
	return fmt.Errorf("%w (using the CAs in %s)", err, s.opts.CA)
}
