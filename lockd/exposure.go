package lockd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/security/access"
)

// insecureAdvice follows the errors about unprotected ports.
const insecureAdvice = `for a new cluster, "lockd setup" creates all of this; for a running one, see docs/enable-tls.md
to accept the risk on a trusted network, pass --insecure or set LOCKD_INSECURE=true`

// isBeyondLoopback reports whether other hosts can reach a listen address. A malformed address has
// its own error.
func isBeyondLoopback(address string) bool {
	return netaddr.Port(address) != "" && !netaddr.IsLoopback(netaddr.Host(address))
}

// checkExposure returns an error if other hosts can reach an unprotected port, unless c is insecure.
// rules is nil if the node has none.
func (c *Config) checkExposure(rules *access.Rules) error {
	if err := c.exposure(rules); err != nil && !c.Insecure {
		return fmt.Errorf("%w\n%s", err, insecureAdvice)
	}
	return nil
}

// validateExposure is like checkExposure, but reads the access rules. An invalid file is reported
// when the node loads it.
func (c *Config) validateExposure() error {
	if c.AccessFile == "" {
		return c.checkExposure(nil)
	}
	file, err := access.Open(c.AccessFile)
	if err != nil {
		return nil //nolint:nilerr // see above
	}
	return c.checkExposure(file.Rules())
}

// exposure describes each port beyond loopback that lacks encryption or authentication, with its
// remedy. It returns nil if there is none.
func (c *Config) exposure(rules *access.Rules) error {
	var errs []error
	check := func(field, address, flaw string) {
		if flaw != "" && isBeyondLoopback(address) {
			errs = append(errs, fmt.Errorf("%s %s is open to other hosts %s", field, address, flaw))
		}
	}
	check("ListenClient", c.ListenClient, c.clientFlaw(rules))
	check("ListenRaft", c.ListenRaft, c.raftFlaw())
	check("ListenGossip", c.ListenGossip, c.gossipFlaw())
	if rules != nil { // otherwise, see Config.admitsAnonymousHTTP
		check("ListenHTTP", c.ListenHTTP, c.clientFlaw(rules))
	}
	return errors.Join(errs...)
}

// clientFlaw describes the protection that the requests of clients lack, or returns "".
func (c *Config) clientFlaw(rules *access.Rules) string {
	switch {
	case c.ClientTLS == nil:
		return "without TLS: " + c.certificateAdvice()
	case c.TLSMode.acceptsPlaintext():
		return c.modeFlaw()
	case c.requiresClientCertificates():
		return ""
	case rules == nil && requiresCertificates(c.ClientTLS):
		return c.modeFlaw()
	case rules == nil:
		return `without authentication: add --tls-client-ca ca.pem, and run "lockd tls client NAME" for each client`
	}
	for _, g := range rules.Identity(access.Anonymous).Grants() {
		if g.Verb != access.See && g.Verb != access.Watch {
			return fmt.Sprintf("without authentication: remove the permission %s from anonymous (%s:%d), "+
				"or require certificates with --tls-client-ca", g.Verb, c.AccessFile, g.Line)
		}
	}
	return ""
}

// raftFlaw describes the protection that the Raft port lacks, or returns "".
func (c *Config) raftFlaw() string {
	switch {
	case c.RaftTLS == nil && c.ClientTLS == nil:
		return "without TLS: " + c.certificateAdvice()
	case !requiresCertificates(c.RaftTLS):
		return "without node certificates: add --tls-ca ca.pem"
	case c.acceptsPlaintextNodes():
		return c.modeFlaw()
	}
	return ""
}

// gossipFlaw describes the protection that the gossip port lacks, or returns "".
func (c *Config) gossipFlaw() string {
	_, err := os.Stat(filepath.Join(c.DataDir, keyringName))
	hasKeyring := !c.Memory && err == nil
	if c.GossipKey != "" || hasKeyring {
		return ""
	}
	return `without a key: run "(umask 077; lockd keyring generate > gossip.key)" once, ` +
		"and add --gossip-key-file gossip.key on every node"
}

func (c *Config) modeFlaw() string {
	return fmt.Sprintf("while TLSMode is %s: finish the transition by removing that setting", c.TLSMode)
}

// certificateAdvice returns the commands and flags that give the node a certificate.
func (c *Config) certificateAdvice() string {
	address := dialableAddress(cmp.Or(c.AdvertiseClient, c.ListenClient))
	createCA, flags := "lockd tls ca", fmt.Sprintf("--tls-cert %s.pem --tls-key %[1]s.key --tls-ca ca.pem", c.Name)
	if c.ClusterName != DefaultClusterName {
		createCA += " --cluster-name " + c.ClusterName
	}
	if c.AccessFile == "" { // with rules, clients may have only a credential
		flags += " --tls-client-ca ca.pem"
	}
	return fmt.Sprintf(`run "%s" once for the whole cluster, then "lockd tls node %s=%s" in that directory, and add %s`,
		createCA, c.Name, netaddr.Host(address), flags)
}

// requiresClientCertificates reports whether the client port rejects clients without a certificate.
func (c *Config) requiresClientCertificates() bool {
	return requiresCertificates(c.ClientTLS) && !c.TLSMode.isTransitional()
}

// warnIfExposed logs the ports that an insecure node leaves unprotected.
func (n *node) warnIfExposed(rules *access.Rules) {
	err := n.config.exposure(rules)
	if err == nil {
		return
	}
	for line := range strings.Lines(err.Error()) {
		flaw, _, _ := strings.Cut(line, ": ")
		n.log.Warn("running with --insecure; see docs/enable-tls.md", slog.String("port", flaw))
	}
}
