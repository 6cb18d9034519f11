package kubernetes

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

const (
	maxNamespaceLen = 63  // as in Kubernetes
	maxNameLen      = 253 // as in Kubernetes
	maxHolderLen    = 256 // maximum length of a key holder's identity, in bytes

	namespaceRule = "must have at most 63 lowercase letters, digits or '-', and start and end with a letter or digit"
	nameRule      = "must have at most 253 lowercase letters, digits, '-' or '.', " +
		"and each part between dots must start and end with a letter or digit"
)

// isDNSLabel reports whether s has the syntax of an RFC 1123 label in lowercase, of any length.
func isDNSLabel(s string) bool {
	return s != "" && s[0] != '-' && s[len(s)-1] != '-' &&
		strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == ""
}

func isNamespace(s string) bool { return len(s) <= maxNamespaceLen && isDNSLabel(s) }

func isName(s string) bool {
	for label := range strings.SplitSeq(s, ".") {
		if !isDNSLabel(label) {
			return false
		}
	}
	return len(s) <= maxNameLen
}

// A leaseName identifies a Lease.
type leaseName struct{ namespace, name string }

// lock returns the name of the lock that backs the Lease.
func (n leaseName) lock() string { return n.namespace + "/" + n.name }

// validate applies the naming rules of Kubernetes. They exclude slashes, so two Leases never share
// a lock.
func (n leaseName) validate() error {
	switch {
	case !isNamespace(n.namespace):
		return invalidField(n, "metadata.namespace", fmt.Sprintf("%.80q %s", n.namespace, namespaceRule))
	case n.name == "":
		return invalidField(n, "metadata.name", "is required; lockd does not support generateName")
	case !isName(n.name):
		return invalidField(n, "metadata.name", nameRule)
	}
	return nil
}

// validate checks a Lease that a client has sent to the URL of n.
func (l *lease) validate(n leaseName) error {
	meta, spec := &l.Metadata, &l.Spec
	switch {
	case (l.Kind != "" && l.Kind != leaseKind) || (l.APIVersion != "" && l.APIVersion != groupVersion):
		return badRequest("the object must be a %s of %s, not %.64q of %.64q",
			leaseKind, groupVersion, l.Kind, l.APIVersion)
	case meta.Name != n.name:
		return badRequest("the name of the object (%.256q) does not match the name in the URL (%.256q)",
			meta.Name, n.name)
	case meta.Namespace != "" && meta.Namespace != n.namespace:
		return badRequest("the namespace of the object (%.80q) does not match the namespace in the URL (%.80q)",
			meta.Namespace, n.namespace)
	case len(meta.Finalizers) > 0:
		return invalidField(n, "metadata.finalizers", "not supported: lockd deletes a Lease when it expires")
	case spec.Strategy != "":
		return invalidField(n, "spec.strategy", "lockd does not support coordinated leader election")
	case spec.PreferredHolder != "":
		return invalidField(n, "spec.preferredHolder", "lockd does not support coordinated leader election")
	case spec.LeaseTransitions < 0:
		return invalidField(n, "spec.leaseTransitions", "must not be negative")
	case len(spec.HolderIdentity) > maxHolderLen || strings.ContainsFunc(spec.HolderIdentity, unicode.IsControl):
		return invalidField(n, "spec.holderIdentity",
			fmt.Sprintf("must have at most %d bytes and no control characters", maxHolderLen))
	case strings.HasPrefix(spec.HolderIdentity, foreignPrefix):
		return invalidField(n, "spec.holderIdentity",
			fmt.Sprintf("the prefix %q is reserved for holders that are not Kubernetes clients", foreignPrefix))
	case spec.HolderIdentity != "" && (spec.duration() <= 0 || spec.duration() > locktypes.MaxLeaseTTL):
		return invalidField(n, "spec.leaseDurationSeconds", fmt.Sprintf("must be between 1 and %d, not %d",
			locktypes.MaxLeaseTTL/time.Second, spec.LeaseDurationSeconds))
	}
	return n.validate()
}
