package kubernetes

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// KubeconfigOptions describes how a Kubernetes client connects to a gateway. Only Server is
// required. The kubeconfig refers to files by path, so it contains no secrets.
type KubeconfigOptions struct {
	Server        string // URL of the gateway, such as "https://gateway.example.com:7443"
	Namespace     string // default namespace of the context
	TLSServerName string // name to verify in the gateway's certificate; the default is the URL's host
	CAFile        string // certificates that verify the gateway; the default is the system's roots
	CertFile      string // client certificate
	KeyFile       string // private key of the client certificate
	TokenFile     string // lockd credential, which is sent as a bearer token
}

// Kubeconfig returns a kubeconfig file in YAML with one cluster, user and context named "lockd".
func Kubeconfig(o KubeconfigOptions) ([]byte, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	// YAML's double-quoted strings accept all of Go's escape sequences.
	field := func(name, value string) string {
		if value == "" {
			return ""
		}
		return "\n    " + name + ": " + strconv.Quote(value)
	}
	cluster := field("server", strings.TrimSuffix(o.Server, "/")) + field("tls-server-name", o.TLSServerName) +
		field("certificate-authority", o.CAFile)
	user := field("tokenFile", o.TokenFile) + field("client-certificate", o.CertFile) + field("client-key", o.KeyFile)
	switch {
	case user != "":
	case strings.HasPrefix(o.Server, "https:"):
		// kubectl prompts for a password if a user of an HTTPS server has no credentials.
		user = field("username", anonymousUser)
	default:
		user = " {}"
	}
	return fmt.Appendf(nil, kubeconfigFormat, cluster, user, field("namespace", o.Namespace)), nil
}

// anonymousUser is the user name that, with an empty password, stands for no credential.
const anonymousUser = "anonymous"

const kubeconfigFormat = `apiVersion: v1
kind: Config
clusters:
- name: lockd
  cluster:%s
users:
- name: lockd
  user:%s
contexts:
- name: lockd
  context:
    cluster: lockd
    user: lockd%s
current-context: lockd
`

func (o *KubeconfigOptions) validate() error {
	u, err := url.Parse(o.Server)
	switch {
	case err != nil || (u.Scheme != "http" && u.Scheme != "https") || !strings.HasPrefix(o.Server, u.Scheme) ||
		u.Hostname() == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "":
		return fmt.Errorf("invalid server URL %q (use e.g. https://gateway.example.com:7443)", o.Server)
	case o.Namespace != "" && !isNamespace(o.Namespace):
		return fmt.Errorf("invalid namespace %q: %s", o.Namespace, namespaceRule)
	case (o.CertFile == "") != (o.KeyFile == ""):
		return errors.New("a client certificate and its key must be used together")
	case u.Scheme == "https":
		return nil
	case o.TokenFile != "":
		return fmt.Errorf("a token requires an https URL, not %q: Kubernetes clients send it only over TLS", o.Server)
	case o.CAFile != "" || o.CertFile != "" || o.TLSServerName != "":
		return fmt.Errorf("TLS settings require an https URL, not %q", o.Server)
	}
	return nil
}
