package nginx

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/security/certs"
)

// Proxy is an nginx server that listens on a loopback port.
type Proxy struct {
	Address string // host and port
	Port    string
	// Dir is the directory of nginx. It contains a certificate for 127.0.0.1 in locks.pem, and its
	// key in locks.key.
	Dir string
	// ClientTLS trusts that certificate.
	ClientTLS *tls.Config

	t        testing.TB
	listener *net.TCPListener
}

// New reserves an address for a proxy, so that nodes can be configured with it before Start.
func New(t testing.TB) *Proxy {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check.OK(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	p := &Proxy{Address: listener.Addr().String(), Dir: t.TempDir(), t: t, listener: listener}
	_, p.Port, _ = strings.Cut(p.Address, ":")
	ca, root, err := certs.NewAuthority("proxy", time.Now().Add(time.Hour))
	check.OK(t, err)
	issued, err := ca.IssueNode("proxy", "proxy", nil, time.Now().Add(time.Hour))
	check.OK(t, err)
	p.WriteFile("locks.pem", issued.CertPEM)
	p.WriteFile("locks.key", issued.KeyPEM)
	p.ClientTLS = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	p.ClientTLS.RootCAs.AddCert(root.Certificate)
	return p
}

// WriteFile writes a file in p.Dir and returns its path.
func (p *Proxy) WriteFile(name string, data []byte) string {
	p.t.Helper()
	file := filepath.Join(p.Dir, name)
	check.OK(p.t, os.WriteFile(file, data, 0o600))
	return file
}

// Server returns a server block that listens on p.Address and contains the given directives.
func (p *Proxy) Server(useTLS bool, directives string) string {
	if useTLS {
		return fmt.Sprintf("server { listen %s ssl; ssl_certificate locks.pem; ssl_certificate_key locks.key; %s }",
			p.Address, directives)
	}
	return fmt.Sprintf("server { listen %s; %s }", p.Address, directives)
}

// Start runs nginx until the test ends, with config as the content of its http block. The
// configuration must listen on p.Address only.
//
// nginx inherits the listening socket, so connections succeed while it is still starting.
func (p *Proxy) Start(config string) {
	t := p.t
	t.Helper()
	text := "daemon off; pid nginx.pid; error_log stderr warn; events {}\n"
	if os.Geteuid() == 0 {
		text += "user root;\n" // the default user of the worker process cannot access p.Dir
	}
	text += `http { access_log off; client_body_temp_path body; proxy_temp_path proxy;
		fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
`
	program := "nginx"
	if _, err := exec.LookPath(program); err != nil {
		program = "/usr/sbin/nginx" // not in the PATH of unprivileged users on Debian
	}
	file := p.WriteFile("nginx.conf", []byte(text+config+"\n}\n"))
	cmd := check.Command(t, program, "-e", "stderr", "-p", p.Dir, "-c", file)
	socket, err := p.listener.File()
	check.OK(t, err)
	var log strings.Builder
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Env = append(os.Environ(), "NGINX=3;")
	cmd.Stderr = &log
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // also stops the worker
	check.OK(t, cmd.Start())
	check.OK(t, socket.Close())
	check.OK(t, p.listener.Close()) // if nginx exits, connections now fail instead of blocking
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test stops the process
		if t.Failed() {
			t.Logf("nginx log:\n%s", &log)
		}
	})
}
