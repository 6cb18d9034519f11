//go:build unix

package tlscmd

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/docgen"
)

func TestSetupArchiveFitsPackagedLayout(t *testing.T) {
	dir := t.TempDir()
	clitest.GenerateFiles(t, commands, dir, "setup n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	archive := tar.NewReader(strings.NewReader(clitest.DirContents(t, dir)["n1.tar"]))
	got := make(map[string]string)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		data, errRead := io.ReadAll(archive)
		if err := errors.Join(err, errRead); err != nil {
			t.Fatal(err)
		}
		got[header.Name] = fmt.Sprintf("%s:%s %o", header.Uname, header.Gname, header.Mode)
		if header.Name == "lockd.yaml" {
			if diff := cmp.Diff(docgen.Examples(t, clitest.DocPath(t, "secure-cluster.md"))[0].Text,
				string(data)); diff != "" {
				t.Errorf("lockd.yaml (-page +generated):\n%s", diff)
			}
		}
	}
	const public, secret = "root:lockd 640", "lockd:lockd 600"
	want := map[string]string{
		"lockd.env": public, "lockd.yaml": public, "access.yaml": public, "ca.pem": public, "node.pem": public,
		"backup.env": public, "node.key": secret, "gossip.key": secret, "bootstrap.json": secret,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("files in the archive (-want +got):\n%s", diff)
	}
	for _, name := range []string{"n1.tar", "gossip.key", "admin.credential"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != 0o600 {
			t.Errorf("stat %s: got %v, %v; want mode 0600", name, info, err)
		}
	}
}

func TestSetupCredentialIdentifiesAdmin(t *testing.T) {
	dir := t.TempDir()
	clitest.GenerateFiles(t, commands, dir, "setup n1=10.0.0.1")
	files := clitest.DirContents(t, dir)
	rules, err := access.Parse([]byte(files["access.yaml"]))
	if err != nil {
		t.Fatal(err)
	}
	hash := access.HashOf([]byte(files["admin.credential"]))
	if identity, err := rules.Identify(access.AuthInfo{Credential: &hash}); err != nil || identity.Name != "admin" {
		t.Errorf("Identify = %+v, %v; want admin", identity, err)
	}
}
