package kuberecord

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/membership"
)

// validityYears is the lifetime of the generated certificates. Nothing can renew them, because the
// key of their CA is never stored.
const validityYears = 100

// Keys that appear in, or are copied to, another Secret than the generated one.
const (
	caKey               = "ca.crt"
	clientCredentialKey = "client.credential"
	gossipKeyKey        = "gossip.key"
)

// An Installation identifies a release of the chart.
type Installation struct {
	Name        string // of the StatefulSet and its Service
	ClusterName string // empty selects NAME.NAMESPACE, as in the chart
}

func (i Installation) generatedName() string { return i.Name + "-generated" }
func (i Installation) clientName() string    { return i.Name + "-client" }

// Manifest returns new Secrets for the installation, as a value that encodes to a Kubernetes List.
// It sends no request.
func (i Installation) Manifest(namespace string) (any, error) {
	files, err := i.generate(namespace, membership.NewKey())
	if err != nil {
		return nil, err
	}
	items := []secret{newSecret(i.generatedName(), files), i.clientSecret(files)}
	for n := range items {
		items[n].Metadata.Namespace = namespace // the certificates are valid only there
	}
	return map[string]any{"apiVersion": "v1", "kind": "List", "items": items}, nil
}

// clientSecret returns the part of the generated files that applications may read.
func (i Installation) clientSecret(files map[string][]byte) secret {
	return newSecret(i.clientName(), map[string][]byte{caKey: files[caKey], "credential": files[clientCredentialKey]})
}

// generate returns the content of a new generated Secret.
func (i Installation) generate(namespace string, gossipKey membership.Key) (map[string][]byte, error) {
	cluster := i.ClusterName
	if cluster == "" {
		cluster = i.Name + "." + namespace
	}
	notAfter := time.Now().AddDate(validityYears, 0, 0)
	authority, ca, err := certs.NewAuthority(cluster, notAfter)
	if err != nil {
		return nil, err
	}
	hosts := serviceNames(i.Name, namespace)
	for n := range maxNodes {
		hosts = append(hosts, serviceNames(fmt.Sprintf("%s-%d.%[1]s", i.Name, n), namespace)...)
	}
	node, nodeErr := authority.IssueNode(cluster, i.Name, hosts, notAfter)
	// With another cluster name, the gateway's key cannot authenticate as a node.
	gatewayName := i.Name + "-gateway"
	gateway, gatewayErr := authority.IssueNode("gateway", gatewayName, serviceNames(gatewayName, namespace), notAfter)
	if err := errors.Join(nodeErr, gatewayErr); err != nil {
		return nil, err
	}
	files := map[string][]byte{
		caKey: ca.CertPEM, "tls.crt": node.CertPEM, "tls.key": node.KeyPEM,
		"gateway.crt": gateway.CertPEM, "gateway.key": gateway.KeyPEM, gossipKeyKey: []byte(gossipKey.String()),
	}
	rules := []byte("# Access rules. Anything that no rule allows is denied. See: lockd help access\nidentities:\n")
	for _, identity := range []struct{ name, permissions string }{
		{"admin", `hold: "", watch: "", break: "", admin: true`},
		{"backup", `admin: true`},
		{"metrics", `see: ""`},
		{"client", `hold: "", watch: ""`},
	} {
		// Without a newline, a credential is also valid in a variable or an HTTP header.
		credential := bytes.TrimSpace(access.NewCredential())
		files[identity.name+".credential"] = credential
		rules = fmt.Appendf(rules, "  %s:\n    credentials: [%s]\n    may: [{ %s }]\n",
			identity.name, access.HashOf(credential), identity.permissions)
	}
	files["access.yaml"] = rules
	return files, nil
}

// serviceNames returns the DNS names under which pods reach a Service, or a pod of a Service.
func serviceNames(name, namespace string) []string {
	qualified := name + "." + namespace
	return []string{name, qualified, qualified + ".svc", qualified + ".svc.cluster.local"}
}
