//go:build unix

package gatewaytest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// Admin is an identity that has all permissions in every cluster.
const Admin = "admin"

// securityEnv names the environment variable that passes the directory of a security to a node.
const securityEnv = "LOCKD_TEST_SECURITY"

const (
	clusterName = "lockd"
	caFile      = "ca.pem"
	accessFile  = "access.yaml"
)

// Credential returns the credential of an identity.
func Credential(identity string) string { return "credential-of-" + identity }

// A security is a directory with the certificates and access rules of a cluster.
type security struct {
	dir string
	ca  *certs.Authority
}

// newSecurity writes a CA, one certificate for all nodes, and the access rules to dir.
func newSecurity(t testing.TB, dir string, hosts []string, rules map[string]string) *security {
	t.Helper()
	ca, root, err := certs.NewAuthority(clusterName, time.Now().AddDate(1, 0, 0))
	check.OK(t, err)
	s := &security{dir: dir, ca: ca}
	check.OK(t, os.WriteFile(s.path(caFile), root.CertPEM, 0o600))
	s.issue(t, "node", hosts...)

	rules = maps.Clone(rules)
	rules[Admin] = `hold: "", watch: "", break: "", admin: true`
	text := []byte("identities:\n")
	for identity, may := range rules {
		hash := access.HashOf([]byte(Credential(identity)))
		text = fmt.Appendf(text, "  %s: { credentials: ['%v'], may: [{ %s }] }\n", identity, hash, may)
	}
	check.OK(t, os.WriteFile(s.path(accessFile), text, 0o600))
	return s
}

func (s *security) path(file string) string { return filepath.Join(s.dir, file) }

// issue writes a server certificate and its key, and returns their paths.
func (s *security) issue(t testing.TB, name string, hosts ...string) (cert, key string) {
	t.Helper()
	issued, err := s.ca.IssueNode(clusterName, name, hosts, time.Now().AddDate(0, 6, 0))
	check.OK(t, err)
	cert, key = s.path(name+".pem"), s.path(name+".key")
	check.OK(t, os.WriteFile(cert, issued.CertPEM, 0o600))
	check.OK(t, os.WriteFile(key, issued.KeyPEM, 0o600))
	return cert, key
}

// applySecurity runs in a node process. It enables TLS and access rules if securityEnv is set.
func applySecurity(config *lockd.Config) error {
	s := security{dir: os.Getenv(securityEnv)}
	if s.dir == "" {
		return nil
	}
	files := certs.Options{Cert: s.path("node.pem"), Key: s.path("node.key")}
	clients, err := certs.Open(files)
	if err != nil {
		return err
	}
	files.CA, files.Node = s.path(caFile), certs.NodeName(clusterName)
	peers, err := certs.Open(files)
	if err != nil {
		return err
	}
	if config.RaftTLS, err = peers.Peer(); err != nil {
		return err
	}
	config.PeerTLS = config.RaftTLS
	config.CheckNode = peers.CheckNode
	config.AccessFile = s.path(accessFile)
	config.ClientTLS, err = clients.Server(peers)
	return err
}
