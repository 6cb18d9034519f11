//go:build unix

package e2etest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// runBackupUnit runs the command of the packaged unit with the given contents of its environment
// files, and checks that it stores one snapshot without a warning.
func runBackupUnit(t *testing.T, envFiles string) {
	t.Helper()
	unit, dir := clitest.ReadSystemdFile(t, "lockd-backup.service"), t.TempDir()
	setting := func(name string) string {
		return regexp.MustCompile(`(?m)^` + name + `=(.*)$`).FindStringSubmatch(unit)[1]
	}
	script := fmt.Sprintf("set -a\n%s\n%s\nBACKUP_DIR=%s\n%s",
		setting("Environment"), envFiles, dir, strings.TrimPrefix(setting("ExecStart"), "/usr/bin/"))
	p := asScript(t, clitest.NewProcess(t, ""), script).Start()
	code := p.ExitCode()
	files := len(clitest.DirContents(t, dir))
	if code != 0 || files != 1 || strings.Contains(p.ErrBuf.String(), "warning") {
		t.Errorf("got exit code %d and %d files, want 0 and 1; script:\n%s\nstderr: %s",
			code, files, script, p.ErrBuf.String())
	}
}

func TestBackupUnitOnPlainNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	// The node treats the command as a remote client, which may not send admin commands.
	node := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) { c.NoLoopbackTrust, c.Insecure = true, true })
	address, packaged := node.Addresses(0).HTTP, clitest.ReadSystemdFile(t, "backup.env")
	runBackupUnit(t, "LOCKD_NAME=n1\nLOCKD_TLS_CERT=node.pem\nLOCKD_LISTEN_HTTP="+address+"\n"+packaged)
	runBackupUnit(t, "LOCKD_CONFIG="+clitest.WriteFile(t, "lockd.yaml", "listen_http: "+address)+"\n"+packaged)
	verifyUnit(t, "lockd-backup.service")
}

func TestBackupUnitAfterSetup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := clitest.ExtractSetup(t, commands)
	in := func(name string) string { return filepath.Join(dir, name) }
	node := clitest.StartCluster(t, 1, func(_ int, c *lockd.Config) {
		c.AccessFile, c.NoLoopbackTrust = in("access.yaml"), true
		files := &config.Values{TLSCert: in("node.pem"), TLSKey: in("node.key"), TLSClientCA: in("ca.pem")}
		if _, err := config.OpenTLS(files, c); err != nil {
			t.Fatal(err)
		}
	})
	var env string
	for _, name := range []string{"lockd.env", "backup.env"} {
		text, err := os.ReadFile(in(name))
		if err != nil {
			t.Fatal(err)
		}
		env += string(text)
	}
	before, after, ok := strings.Cut(env, "LOCKD_ENDPOINTS="+lockd.DefaultListenClient)
	if !ok {
		t.Fatalf("the node's address is missing from:\n%s", env)
	}
	runBackupUnit(t, before+"LOCKD_ENDPOINTS="+node.Addresses(0).Client+after)
}
