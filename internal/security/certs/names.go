package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
)

// Length limits in bytes, from RFC 5280 and RFC 1035.
const (
	maxCommonName = 64
	maxDNSName    = 253
)

// ErrInvalid is wrapped by the errors for names and hosts that cannot be used in a certificate.
var ErrInvalid = errors.New("invalid")

var (
	// commonNamePattern matches names that are also safe as file names.
	commonNamePattern = regexp.MustCompile(`^\w[\w.@-]*$`)
	dnsNamePattern    = regexp.MustCompile(`^\w([\w-]{0,61}\w)?(\.\w([\w-]{0,61}\w)?)*$`)
	// numericPattern matches a name whose last label is a number, which is usually a mistyped IP
	// address.
	numericPattern = regexp.MustCompile(`\.\d+$`)
	// reservedPattern matches the NodeName of any cluster, and the wildcards that cover it.
	reservedPattern = regexp.MustCompile(`(?i)^(node|\*)\..+\.lockd\.?$`)
)

// IsNode reports whether a certificate contains the [NodeName] of any cluster.
func IsNode(cert *x509.Certificate) bool {
	return slices.ContainsFunc(cert.DNSNames, reservedPattern.MatchString)
}

func checkClusterName(cluster string) error {
	if len(cluster) > maxCommonName || !dnsNamePattern.MatchString(cluster) {
		return fmt.Errorf("%w cluster name %q: it must be a DNS name of at most %d characters",
			ErrInvalid, cluster, maxCommonName)
	}
	return nil
}

// checkName validates the common name of a node or client. It rejects NodeName because some TLS
// libraries match host names against the common name.
func checkName(name string) error {
	switch {
	case reservedPattern.MatchString(name):
		return fmt.Errorf("%w name %q: node.CLUSTER.lockd is reserved for authenticating nodes", ErrInvalid, name)
	case len(name) > maxCommonName || !commonNamePattern.MatchString(name):
		return fmt.Errorf("%w name %q: use 1 to %d ASCII letters, digits and _ . @ -, starting with a letter or digit",
			ErrInvalid, name, maxCommonName)
	}
	return nil
}

// addHost adds a DNS name or IP address to the subject alternative names, unless it is present.
func addHost(template *x509.Certificate, host string) error {
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsUnspecified() || ip.IsMulticast() {
			return fmt.Errorf("%w host %q: use an address that clients connect to", ErrInvalid, host)
		}
		if !slices.ContainsFunc(template.IPAddresses, ip.Equal) {
			template.IPAddresses = append(template.IPAddresses, ip)
		}
		return nil
	}
	name := strings.ToLower(strings.TrimSuffix(host, "."))
	switch {
	case slices.ContainsFunc(template.DNSNames, func(s string) bool { return strings.EqualFold(s, name) }):
		return nil
	case reservedPattern.MatchString(name):
		return fmt.Errorf("%w host %q: it would authenticate the node to another cluster", ErrInvalid, host)
	case len(name) > maxDNSName || !dnsNamePattern.MatchString(strings.TrimPrefix(name, "*.")) ||
		numericPattern.MatchString(name):
		return fmt.Errorf("%w host %q: use an ASCII DNS name or an IP address, without a port", ErrInvalid, host)
	}
	template.DNSNames = append(template.DNSNames, name)
	return nil
}
