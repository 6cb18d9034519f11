package localnode

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// operatorCommands lists the commands that connect to the local node by default. It omits the
// commands of applications, whose cluster must not depend on the user or on what is running.
var operatorCommands = []string{
	"health", "doctor", "status", "cluster", "keyring", "snapshot save", "access usage",
	"ls", "show", "why", "history", "top", "session",
}

// defaultProbeTimeout limits the check for another process at a default address.
const defaultProbeTimeout = time.Second

// Target implements [command.LocalNode].
func (c *Context) Target() (string, *tls.Config) { return c.local.address, c.local.tls }

// hasTarget reports whether the user has chosen the address to connect to.
func (c *Context) hasTarget() bool { return c.Flags.IsSet("endpoints") || c.Flags.IsSet("http") }

// targetLocalNode directs a command without an address to the local node.
func (c *Context) targetLocalNode(ctx context.Context) error {
	node := c.readLocalNode()
	if node.settings == nil {
		return nil
	}
	isGateway := c.IsOneOf("health") && c.substituteGateway(node)
	listen, defaultAddress := node.settings.ListenClient, command.DefaultEndpoint
	if c.HasFlag("http") {
		listen, defaultAddress = node.settings.ListenHTTP, lockd.DefaultListenHTTP
	}
	if listen != lockd.Off {
		node.address = netaddr.Dialable(listen)
		node.tls, node.tlsErr = c.localTLS(ctx, node)
	}
	// Probes and scheduled backups in a node's environment must never reach another node.
	isBackup := c.Flags.IsSet("keep")
	isPinned := node.unit == nil && (c.HasFlag("config") || isBackup)
	switch {
	case !isPinned && c.isUsedByOther(ctx, defaultAddress, listen, node.tls):
		c.Noticef("using the process at %s; the settings on this host have the address %s", defaultAddress, listen)
		return nil
	case isBackup && isPinned && node.err != nil:
		return node.err
	case isBackup && listen == lockd.Off:
		return errors.New("the local node has no HTTP port: listen_http is off; select other nodes with -e")
	case isGateway:
		c.Infof("checking %s, because this host has no node", installed.Gateway)
	}
	c.local = node
	return nil
}

// substituteGateway replaces the HTTP address of an unused node with that of the installed gateway.
// It reports whether it has done so.
func (c *Context) substituteGateway(node localNode) bool {
	if node.unit == nil || node.isInUse() {
		return false
	}
	gateway, _ := installed.Read(c.Host.Root, installed.Gateway) // unreadable files provide no address
	if gateway == nil {
		return false
	}
	address, _, err := cmdline.ParseListenAddress(gateway.Get("LOCKD_LISTEN_HTTP"), cmdline.DefaultGatewayHTTPPort)
	if err != nil || address == "" {
		return false
	}
	node.settings.ListenHTTP = address
	return true
}

// isUsedByOther reports whether a process other than the local node, such as a dev node or a
// tunnel, listens at a default address. The node has the address listen, and requires TLS if cfg is
// not nil.
func (c *Context) isUsedByOther(ctx context.Context, address, listen string, cfg *tls.Config) bool {
	isOwn := netaddr.Port(listen) == netaddr.Port(address) &&
		slices.Contains([]string{"", "0.0.0.0", "::", "localhost", netaddr.Host(address)}, netaddr.Host(listen))
	if isOwn && (cfg == nil || c.HasFlag("http")) {
		return false // the settings work for any process, because a loopback port may lack TLS
	}
	ctx, cancel := context.WithTimeout(ctx, defaultProbeTimeout)
	defer cancel()
	conn, err := c.Host.Dial(ctx, "tcp", address)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	if !isOwn {
		return true
	}
	err = tls.Client(conn, cfg).HandshakeContext(ctx)
	_, speaksTLS := errors.AsType[*tls.CertificateVerificationError](err)
	return err != nil && !speaksTLS && ctx.Err() == nil
}

// localTLS returns the configuration for a local node that requires TLS, or nil if the flags apply
// unchanged. If only the node's key is unusable, it returns a configuration and an error.
func (c *Context) localTLS(ctx context.Context, node localNode) (*tls.Config, error) {
	s := node.settings
	acceptsPlaintext := s.TLSCert == "" || s.TLSMode == lockd.TLSAllow || s.TLSMode == lockd.TLSPrefer
	hasOwnTrust := slices.ContainsFunc([]string{"tls", "cacert", "server-name"}, c.Flags.IsSet)
	hasPipe := slices.ContainsFunc([]string{s.TLSCA, s.TLSCert, s.TLSKey}, func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && !info.Mode().IsRegular() // doctor's preflight checks need the content
	})
	if acceptsPlaintext || hasOwnTrust || hasPipe {
		return nil, nil
	}
	cfg, err := trustNode(s)
	if err != nil {
		return nil, fmt.Errorf("read the local node's certificates: %w", withPermissionAdvice(err))
	}
	hasOwnIdentity := slices.ContainsFunc([]string{"cert", "key", "credential-file"}, c.Flags.IsSet)
	if hasOwnIdentity || c.IsOnCommandLine("listen-http") || !netaddr.IsLocal(ctx, node.address) {
		return cfg, nil
	}
	pair, err := certfile.LoadKeyPair(s.TLSCert, s.TLSKey)
	if err != nil {
		return cfg, fmt.Errorf("read the local node's key: %w", withPermissionAdvice(err))
	}
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, nil
}

// trustNode returns a configuration that accepts only the nodes of the cluster, or only the node's
// own certificate if it has no CA. It does not verify the address, which may be a loopback address
// that the certificate lacks.
func trustNode(s *config.Config) (*tls.Config, error) {
	roots, err := certs.ReadCertificates(cmp.Or(s.TLSCA, s.TLSCert))
	if err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
	for _, root := range roots {
		cfg.RootCAs.AddCert(root)
	}
	switch own := roots[0]; {
	case s.TLSCA != "":
		cfg.ServerName = certs.NodeName(s.ClusterName)
	case len(own.DNSNames) > 0:
		cfg.ServerName = own.DNSNames[0]
	case len(own.IPAddresses) > 0:
		cfg.ServerName = own.IPAddresses[0].String()
	}
	return cfg, nil
}

// WithHint adds advice to the error of a command for which the user has chosen no address.
func (c *Context) WithHint(err error) error {
	if err == nil || c.hasTarget() || c.IsOffline() {
		return err
	}
	code, hint := exit.Status(err)
	isDown := strings.Contains(hint, diagnose.NotListening.Remedy) ||
		strings.Contains(hint, diagnose.HTTPNotListening.Remedy)
	if !isDown && code != exit.Unavailable && code != exit.Denied {
		return err
	}
	advice := c.localAdvice(isDown)
	if advice == "" || strings.Contains(hint, advice) {
		return err
	}
	return &exit.Error{Code: code, Err: err, Hint: strings.TrimSpace(advice + "\n" + hint)}
}

// localAdvice explains why the local node was not reached or has rejected a request, or returns "".
// isDown is true if no process listens at the address.
func (c *Context) localAdvice(isDown bool) string {
	node := c.local
	switch {
	case node.err != nil:
		return node.err.Error()
	case !isDown && node.tlsErr != nil:
		return node.tlsErr.Error()
	case !isDown:
		return ""
	case node.settings != nil && node.address == "":
		return "the local node has no HTTP port: listen_http is off"
	case c.IsInstalled():
		return "to see the state of the node on this host, run: systemctl status lockd"
	case node.settings != nil:
		return ""
	}
	s := c.readInstalledNode(nil).settings
	if s == nil || netaddr.Dialable(s.ListenClient) == command.DefaultEndpoint {
		return ""
	}
	return "to use the node on this host, pass -e " + netaddr.Dialable(s.ListenClient)
}
