//go:build unix

package tlscmd

import (
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/tier"
)

func validDays(f certfile.File) int {
	return int(time.Until(f.NotAfter).Round(24*time.Hour).Hours()) / 24
}

func TestTLSCommandsWriteCertificates(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "prod")
	ca := clitest.GenerateFiles(t, commands, dir, "tls ca --cluster-name prod")
	nodes := clitest.GenerateFiles(t, commands, dir, "tls node n1=10.0.0.1,n1.example.com n2 --host locks.example.com")
	clients := clitest.GenerateFiles(t, commands, dir, "tls client billing --days 30")
	want := []string{
		"node.prod.lockd", "n1", "n1.example.com", "locks.example.com", "localhost", "10.0.0.1", "127.0.0.1", "::1",
	}
	if diff := cmp.Diff(want, nodes[0].Hosts); diff != "" {
		t.Errorf("hosts of n1 (-want +got):\n%s", diff)
	}
	days := []int{validDays(ca[0]), validDays(nodes[2]), validDays(clients[0])}
	if diff := cmp.Diff([]int{1825, 365, 30}, days); diff != "" {
		t.Errorf("validity in days (-want +got):\n%s", diff)
	}
	for pair := range slices.Chunk(slices.Concat(ca, nodes, clients), 2) {
		if _, err := tls.LoadX509KeyPair(pair[0].Path, pair[1].Path); err != nil {
			t.Error(err)
		}
		if info, err := os.Stat(pair[1].Path); err != nil || info.Mode() != 0o600 {
			t.Errorf("stat %s: got %v, %v; want mode 0600", pair[1].Path, info, err)
		}
	}
}

func TestTLSCommandsReplaceOnlyRequestedFiles(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	clitest.GenerateFiles(t, commands, dir, "setup n1=10.0.0.1")
	for command, want := range map[string][]string{
		"tls renew n1.pem ca.pem":                   {"ca.pem", "n1.pem"},
		"tls client admin --force":                  {"admin.key", "admin.pem"},
		"setup --join 10.0.0.2 --force n1=10.0.0.1": {"n1.key", "n1.pem", "n1.tar"},
	} {
		originalFiles := clitest.DirContents(t, dir)
		clitest.GenerateFiles(t, commands, dir, command)
		var changed []string
		for name, content := range clitest.DirContents(t, dir) {
			if content != originalFiles[name] {
				changed = append(changed, name)
			}
		}
		slices.Sort(changed)
		if diff := cmp.Diff(want, changed); diff != "" {
			t.Errorf("lockd %s: changed files (-want +got):\n%s", command, diff)
		}
	}
}

func TestTLSRenewKeepsKeyInSameFile(t *testing.T) {
	dir := t.TempDir()
	clitest.GenerateFiles(t, commands, dir, "tls ca")
	clitest.GenerateFiles(t, commands, dir, "tls client ci --days 1")
	files := clitest.DirContents(t, dir)
	combined := clitest.WriteFile(t, "combined.pem", files["ci.key"]+files["ci.pem"])
	clitest.GenerateFiles(t, commands, dir, "tls renew "+combined)
	if pair, err := tls.LoadX509KeyPair(combined, combined); err != nil || time.Until(pair.Leaf.NotAfter).Hours() < 48 {
		t.Errorf("want a renewed certificate and its key in the same file (load error: %v)", err)
	}
	if info, err := os.Stat(combined); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v; want mode 0600", info, err)
	}
}

func TestTLSCommandErrorsChangeNoFiles(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	clitest.GenerateFiles(t, commands, dir, "setup n1=10.0.0.1")
	if err := os.Symlink("ca.pem", "link.key"); err != nil {
		t.Fatal(err)
	}
	originalFiles := clitest.DirContents(t, dir)
	for _, test := range []struct {
		command, message string
		code             int
	}{
		{"tls ca", "ca.pem: file already exists", exit.Failure},
		{"tls ca extra", "unexpected argument", exit.Usage},
		{"tls ca --cluster-name a/b", "invalid cluster name", exit.Usage},
		{"tls node", "missing NAME", exit.Usage},
		{"tls node n2 n1", "use --force", exit.Failure},
		{"tls node n2 N2", "written twice", exit.Usage},
		{"tls node n2 n3=10.0.0.3:7400", "without a port", exit.Usage},
		{"tls node n2=", `invalid host ""`, exit.Usage},
		{"tls node n2 --days 0", "invalid --days", exit.Usage},
		{"tls node n2 --days 1y", "invalid --days", exit.Usage},
		{"tls node n2 --days 36501", "invalid --days", exit.Usage},
		{"tls node n2 —days", "typographic dash", exit.Usage},
		{"tls node n2 --dir missing", "lockd tls ca", exit.Failure},
		{"tls node n2 --ca n1.pem --ca-key n1.key", "not a CA", exit.Failure},
		{"tls node n2 --key ca.key", "no effect", exit.Usage},
		{"tls node admin --force", "is a client certificate", exit.Usage},
		{"tls client n1 --force", "is a node certificate", exit.Usage},
		{"tls client a node.lockd.lockd", "reserved", exit.Usage},
		{"tls client CA --force", "reserved", exit.Usage},
		{"tls client gossip --force", "reserved", exit.Usage},
		{"tls client link --force", "not a regular file", exit.Failure},
		{"tls client ../a", "invalid name", exit.Usage},
		{"tls renew n1.pem n1.key", "no PEM certificate", exit.Failure},
		{"setup n2=10.0.0.2", "already exists", exit.Failure},
		{"setup n2=10.0.0.2", "written; to add nodes to the existing cluster, pass --join", exit.Failure},
		{"tls ca", "written; use another --dir", exit.Failure},
		{"setup n2=10.0.0.2 --force", "--force requires --join", exit.Usage},
		{"setup n2", "use NAME=IP", exit.Usage},
		{"setup n2=n2.example.com", "use NAME=IP", exit.Usage},
		{"setup n2=0.0.0.0", "invalid host", exit.Usage},
		{"setup n2=10.0.0.2 n3=10.0.0.2", "same address", exit.Usage},
		{"setup n2=10.0.0.2 --join n1:0", "invalid --join", exit.Usage},
		{"setup access=127.0.0.2 --join n1 --force", "reserved", exit.Usage},
		{"setup n1=10.0.0.1 --join n2", "use --force", exit.Failure},
	} {
		stdout, stderr, code := clitest.RunInProcess(t, commands, strings.Fields(test.command)...)
		if code != test.code || stdout != "" || !strings.Contains(stderr, test.message) {
			t.Errorf("lockd %s: got exit code %d, output: %s%s; want %d and %q",
				test.command, code, stdout, stderr, test.code, test.message)
		}
		if diff := cmp.Diff(originalFiles, clitest.DirContents(t, dir)); diff != "" {
			t.Fatalf("lockd %s changed files:\n%s", test.command, diff)
		}
	}
}

// TestTLSCertificatesPassStrictVerification uses the strict checks of OpenSSL, which Python 3.13
// enables by default.
func TestTLSCertificatesPassStrictVerification(t *testing.T) {
	tier.System(t)
	prereq.Programs(t, "openssl")
	t.Chdir(t.TempDir())
	clitest.GenerateFiles(t, commands, ".", "setup n1=10.0.0.1")
	for _, renewed := range []bool{false, true} {
		if renewed {
			clitest.GenerateFiles(t, commands, ".", "tls renew ca.pem n1.pem admin.pem")
		}
		for _, args := range []string{"sslserver -verify_ip 10.0.0.1 n1.pem", "sslclient n1.pem admin.pem"} {
			args := strings.Fields("verify -x509_strict -CAfile ca.pem -purpose " + args)
			if out, err := exec.CommandContext(t.Context(), "openssl", args...).CombinedOutput(); err != nil {
				t.Errorf("openssl %s (renewed: %t): %v: %s", args, renewed, err, out)
			}
		}
	}
}

func TestClientCertificateWithByteOrderMark(t *testing.T) {
	dir := t.TempDir()
	for _, command := range []string{"tls ca --days 52w", "tls client app --days 30d", "tls node n1=a, --host b,"} {
		if _, stderr, code := clitest.RunInProcess(t, commands,
			append(strings.Fields(command), "--dir", dir)...); code != 0 {
			t.Fatalf("%s: got exit code %d, stderr: %s", command, code, stderr)
		}
	}
	var both string
	for _, name := range []string{"app.pem", "app.key"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		both += "\ufeff" + string(text)
	}
	file := clitest.WriteFile(t, "both.pem", both)
	if _, err := certfile.LoadKeyPair(file, file); err != nil {
		t.Error(err)
	}
}
