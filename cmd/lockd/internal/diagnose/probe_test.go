package diagnose

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"testing"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

func TestIsUnreachable(t *testing.T) {
	const addr = "n1:7403"
	for _, test := range []struct {
		err  error
		want bool
	}{
		{&net.OpError{Op: "dial", Err: netaddr.ErrRefused}, true},
		{&net.DNSError{Err: "no such host", Name: "n1"}, true},
		{io.EOF, true},
		{context.DeadlineExceeded, false},
		{x509.UnknownAuthorityError{}, false},
	} {
		err := HTTPError(addr, test.err)
		if got := IsUnreachable(err); got != test.want {
			t.Errorf("IsUnreachable(%q) = %t, want %t", err, got, test.want)
		}
	}
}

func TestIsUnreachableUsesOutermostProblem(t *testing.T) {
	if err := HTTPOnLoopback.Wrap("n1", HTTPNotListening.Wrap("n1:7403", nil)); IsUnreachable(err) {
		t.Errorf("IsUnreachable(%q) = true, want false", err)
	}
}

func TestOnlyARejectionIsAWrongSetting(t *testing.T) {
	for alert, want := range map[tls.AlertError]bool{
		116: true,  // certificate required
		48:  true,  // unknown certificate authority
		40:  true,  // handshake failure
		45:  false, // expired certificate
		112: false, // unrecognized name
		80:  false, // internal error
	} {
		err := classifyTLSError(&net.OpError{Op: "remote error", Err: alert}).Wrap("n1", nil)
		if got := IsWrongSetting(err); got != want {
			t.Errorf("IsWrongSetting(%q) = %t after %q, want %t", err, got, alert, want)
		}
	}
}
