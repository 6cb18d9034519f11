package clitest

import (
	"archive/tar"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"io"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
)

// WriteFile writes text to a file in a new temporary directory, and returns its path.
func WriteFile(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// DocPath returns the path of a file in the docs directory, relative to the working directory.
func DocPath(t *testing.T, name string) string {
	t.Helper()
	const maxDepth = 4 // of a package under cmd/lockd/internal
	for root, depth := ".", 0; depth <= maxDepth; root, depth = filepath.Join(root, ".."), depth+1 {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil {
			return filepath.Join(root, "docs", name)
		}
	}
	t.Fatal("the working directory is not a package of the CLI")
	return ""
}

// GenerateFiles runs a command with --dir and returns the files that it reports as written.
func GenerateFiles(t *testing.T, commands command.Commands, dir, line string) []certfile.File {
	t.Helper()
	stdout, stderr, code := RunInProcess(t, commands, append(strings.Fields(line), "--dir", dir, "-o", "json")...)
	var files []certfile.File
	if err := json.Unmarshal([]byte(stdout), &files); code != 0 || err != nil {
		t.Fatalf("lockd %s: exit code %d, %v: %s", line, code, err, stderr)
	}
	return files
}

// DirContents returns the content of every regular file in a directory.
func DirContents(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	contents := make(map[string]string)
	for _, entry := range slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.Type().IsRegular() }) {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		contents[entry.Name()] = string(data)
	}
	return contents
}

// SelfSignedCert creates a self-signed certificate for 127.0.0.1, and returns the paths of the
// certificate and its key.
func SelfSignedCert(t *testing.T) (cert, key string) {
	t.Helper()
	privateKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &privateKey.PublicKey, privateKey)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(privateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, block := range map[string]*pem.Block{
		cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: keyDER},
	} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// ReadSystemdFile returns the content of a file in packaging/systemd.
func ReadSystemdFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(DocPath(t, "../packaging/systemd/"+name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// ExtractSetup runs "lockd setup" and extracts the archive of n1 into a temporary directory. The
// paths in the extracted files refer to that directory.
func ExtractSetup(t *testing.T, commands command.Commands) string {
	t.Helper()
	dir := t.TempDir()
	GenerateFiles(t, commands, dir, "setup n1=127.0.0.1 n2=127.0.0.2 n3=127.0.0.3")
	paths := strings.NewReplacer("/etc/lockd", dir, "/var/lib/lockd", filepath.Join(dir, "data"))
	archive := tar.NewReader(strings.NewReader(DirContents(t, dir)["n1.tar"]))
	for header, err := archive.Next(); err == nil; header, err = archive.Next() {
		data, err := io.ReadAll(archive)
		if err == nil {
			file := filepath.Join(dir, filepath.Base(header.Name))
			err = os.WriteFile(file, []byte(paths.Replace(string(data))), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
