package gatewaycmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// An exposure describes which hosts a gateway exchanges traffic with, and how that traffic is
// protected.
type exposure struct {
	remoteListener    string // a Redis or Kubernetes address beyond loopback, or ""
	plaintextEndpoint string // a node beyond loopback that the gateway reaches without TLS, or ""
	hasIdentity       bool   // the gateway has its own credential or client certificate
	hasTLS            bool   // --tls-cert is set
	hasClientCA       bool   // --tls-client-ca is set
	isInsecure        bool   // --insecure is set
	requireCredential *bool  // nil if --require-credential is not set
}

// readExposure returns the exposure of a gateway. setting returns the value of a flag, or "" if it
// is not set. Invalid values are ignored.
func readExposure(ctx context.Context, setting func(flag string) string) exposure {
	isOn := func(flag string) bool {
		on, _ := textvalue.ParseBool(setting(flag))
		return on
	}
	isRemote := func(address string) bool { return !netaddr.ResolvesToLoopback(ctx, netaddr.Host(address)) }
	e := exposure{
		hasIdentity: setting("credential-file") != "" || setting("cert") != "",
		hasTLS:      setting("tls-cert") != "",
		hasClientCA: setting("tls-client-ca") != "",
		isInsecure:  isOn("insecure"),
	}
	if setting("require-credential") != "" {
		e.requireCredential = new(isOn("require-credential"))
	}
	for _, listener := range []string{listenerKubernetes, listenerRedis} {
		address, _, _ := cmdline.ParseListenAddress(setting("listen-"+listener), defaultPort(listener))
		if address != "" && isRemote(address) {
			e.remoteListener = address
		}
	}
	endpoints, hasTLSScheme, _ := cmdline.ParseEndpoints([]string{setting("endpoints")})
	if hasTLSScheme || isOn("tls") || setting("cacert") != "" || setting("cert") != "" {
		return e
	}
	for _, endpoint := range endpoints {
		if isRemote(netaddr.Dialable(endpoint)) {
			e.plaintextEndpoint = endpoint
			break
		}
	}
	return e
}

// check returns an error with the remedy if the gateway must not start.
func (e exposure) check() error {
	var missing []string
	if e.plaintextEndpoint != "" {
		missing = append(missing, fmt.Sprintf("requests and credentials would reach the node %s in plaintext; "+
			"set --cacert ca.pem, and --cert and --key if the nodes require client certificates", e.plaintextEndpoint))
	}
	if e.remoteListener != "" && !e.hasTLS {
		missing = append(missing, fmt.Sprintf("the listener %s has no TLS; in the directory of lockd setup, run "+
			`"lockd tls node --cluster-name gateway gateway=HOST" with the name that callers use, `+
			"and set --tls-cert gateway.pem --tls-key gateway.key", e.remoteListener))
	}
	if e.remoteListener != "" && !e.hasClientCA && !e.requiresCredential() {
		if e.hasIdentity {
			return errors.New("--require-credential cannot be false, because any host could then use the " +
				"gateway's own credential or certificate; listen on loopback or set --tls-client-ca")
		}
		missing = append(missing, fmt.Sprintf("the listener %s would not authenticate its callers; "+
			"remove --require-credential=false, or set --tls-client-ca ca.pem", e.remoteListener))
	}
	if len(missing) == 0 || e.isInsecure {
		return nil
	}
	return fmt.Errorf("the gateway is not secure beyond loopback:\n  %s\n"+
		"to accept that on a trusted network, set --insecure (LOCKD_INSECURE=true)", strings.Join(missing, "\n  "))
}

// requiresCredential reports whether every caller needs a credential from the access rules.
func (e exposure) requiresCredential() bool {
	switch {
	case e.requireCredential != nil:
		return *e.requireCredential
	case e.hasClientCA: // every caller has a certificate
		return false
	}
	return e.hasIdentity || (e.remoteListener != "" && !e.isInsecure)
}

// guardsIdentity reports whether the gateway has an identity that it does not lend by default.
func (e exposure) guardsIdentity() bool { return e.hasIdentity && e.requireCredential == nil }

// notice describes the callers that the gateway rejects without being configured to, or returns "".
func (e exposure) notice() string {
	switch {
	case e.requireCredential != nil:
		return ""
	case e.hasIdentity && e.hasClientCA:
		return "if the nodes have access rules, callers need a credential or a certificate that the nodes trust; " +
			"to give other certificates the gateway's identity, set --require-credential=false"
	case e.hasIdentity && e.remoteListener == "":
		return "callers need a credential; to give every local process the gateway's identity, " +
			"set --require-credential=false"
	case !e.hasIdentity && e.requiresCredential():
		return "callers need a credential; to admit anonymous callers from other hosts, set --insecure"
	}
	return ""
}

// CheckInstalled checks the security and telemetry settings of the gateway's systemd unit, without
// starting it. The error is the reason why that gateway would not start. The notices describe
// defaults that may be unexpected. Both are empty if the unit has no settings. For root, see
// [installed.Read].
func CheckInstalled(ctx context.Context, root string) (notices []string, err error) {
	unit, err := installed.Read(root, installed.Gateway)
	switch {
	case unit == nil || errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return []string{fmt.Sprintf("not checked: %v", err)}, nil
	}
	for _, problem := range telemetry.Check(unit.Get) {
		notices = append(notices, problem.Error())
	}
	e := readExposure(ctx, func(flag string) string { return unit.Get(cmdline.Variable(flag)) })
	if err := e.check(); err != nil {
		return notices, err
	}
	if notice := e.notice(); notice != "" {
		notices = append(notices, notice)
	}
	return notices, nil
}
