package tlscmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/security/certs"
)

const tlsCheckHelp = `Connects to every endpoint, which can be a node or a gateway, and lists the
certificate that it uses. Exits with 1 if an endpoint is unreachable, has a
certificate that --cacert does not verify, or trusts a CA that is not in
--cacert. With FILE arguments, each endpoint must also use one of these
certificates.

Examples:
lockd tls check -e n1,n2,n3 --cacert new/ca.pem
lockd tls check -e n1,n2,n3 --cacert ca.pem n1.pem n2.pem n3.pem`

// portView is one row of "lockd tls check".
type portView struct {
	Endpoint    string    `json:"endpoint"`
	Certificate string    `json:"certificate,omitempty"` // common name; empty if the handshake failed
	NotAfter    time.Time `json:"not_after,omitzero"`
	Problem     string    `json:"problem,omitempty"`
}

// portChecker compares the certificates of endpoints with local files.
type portChecker struct {
	*command.Context
	config   *tls.Config
	cas      []*x509.Certificate
	expected []*x509.Certificate // empty if any certificate of the CAs is acceptable
}

func newPortChecker(c *command.Context) (*portChecker, error) {
	if !c.IsEnabled("cacert") {
		return nil, c.UsageErrorf("missing --cacert")
	}
	cfg, err := c.ClientConfig()
	if err != nil {
		return nil, err
	}
	p := &portChecker{Context: c, config: cfg.TLS}
	if p.cas, err = certs.ReadCertificates(c.Flags.String("cacert")); err != nil {
		return nil, fmt.Errorf("--cacert: %w", err)
	}
	for _, file := range c.PositionalArgs() {
		chain, err := certs.ReadCertificates(file)
		if err != nil {
			return nil, err
		}
		p.expected = append(p.expected, chain[0])
	}
	return p, nil
}

func runTLSCheck(ctx context.Context, c *command.Context) error {
	checker, err := newPortChecker(c)
	if err != nil {
		return err
	}
	var problems []error
	l := c.NewList("ENDPOINT", "CERTIFICATE", "EXPIRES", "RESULT")
	for _, endpoint := range c.Endpoints() {
		view := portView{Endpoint: endpoint}
		expires := "-"
		result := "ok"
		port, err := checker.inspect(ctx, endpoint)
		if err == nil {
			view.Certificate, view.NotAfter = port.Certificate.Subject.CommonName, port.Certificate.NotAfter
			expires, err = view.NotAfter.Format(time.DateOnly), checker.check(port)
		}
		if err != nil {
			view.Problem, result = err.Error(), "failed"
			problems = append(problems, fmt.Errorf("%s: %w", endpoint, err))
		}
		if err := l.Add(view, endpoint, cmp.Or(view.Certificate, "-"), expires, result); err != nil {
			return err
		}
	}
	if err := l.Flush(); err != nil || len(problems) == 0 {
		return err
	}
	return &exit.Error{
		Code: exit.Failure, Err: errors.Join(problems...),
		Hint: "changed files take effect within ten seconds or on SIGHUP; lockd cluster status reports invalid files",
	}
}

func (p *portChecker) inspect(ctx context.Context, endpoint string) (*certs.Port, error) {
	ctx, cancel := context.WithTimeout(ctx, p.Timeout())
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", endpoint)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	config := p.config.Clone()
	host, _, _ := net.SplitHostPort(endpoint) // the dial has succeeded
	config.ServerName = cmp.Or(config.ServerName, host)
	return certs.Inspect(ctx, conn, config)
}

func (p *portChecker) check(port *certs.Port) error {
	if others := port.TrustedExcept(p.cas); len(others) > 0 {
		return fmt.Errorf("trusts a CA that is not in %s: %s", p.Flags.String("cacert"), strings.Join(others, "; "))
	}
	if len(p.expected) > 0 && !slices.ContainsFunc(p.expected, port.Certificate.Equal) {
		return fmt.Errorf("uses a certificate other than %s", strings.Join(p.PositionalArgs(), " or "))
	}
	return nil
}
