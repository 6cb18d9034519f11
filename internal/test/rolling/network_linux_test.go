package rolling

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// A networkFleet is a cluster whose nodes listen beyond loopback, each on its own host. Clients and
// the operator use one more host.
type networkFleet struct {
	*fleet
	lab       *netlab.Lab
	oldBinary string
	tlsFlags  []string // for the operator's commands
}

const operatorHost = 3

// TestMixedUpgradeOnNetwork upgrades clusters that other hosts can reach, under load. A secure
// cluster needs no step. An open one needs LOCKD_INSECURE, which is set before the upgrade.
func TestMixedUpgradeOnNetwork(t *testing.T) {
	tier.System(t)
	t.Parallel()
	old := oldBuild(t).path
	// Each cluster has the settings of the old "lockd setup", without those that the pattern matches.
	for name, omitted := range map[string]string{
		"setup":      `audit`,
		"mutual TLS": `audit|access_file|no_loopback_trust`,
		"open":       `audit|access_file|no_loopback_trust|tls_\w+|gossip_key_file`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &networkFleet{fleet: newFleet(t, 0, false), lab: netlab.New(t, operatorHost+1, 1), oldBinary: old}
			f.deploy(regexp.MustCompile(`(?m)^(` + omitted + `):.*\n`))
			isOpen, config := name == "open", client.Config{Dial: f.lab.Dial(operatorHost)}
			if !isOpen {
				config.CAFile = f.path("ca.pem")
				config.CertFile, config.KeyFile = f.path("admin.pem"), f.path("admin.key")
				f.tlsFlags = []string{"--cacert", config.CAFile, "--cert", config.CertFile, "--key", config.KeyFile}
			}
			var env []string
			out, err := f.run("serve", "--check-config", "--config", f.machines[0].flags[1])
			if isOpen {
				env = []string{"LOCKD_INSECURE=true"}
				if err == nil || !strings.Contains(err.Error(), env[0]) {
					t.Errorf("--check-config: got %v, want an error that names %s", err, env[0])
				}
			} else {
				f.must(out, err)
			}
			for i := range f.machines {
				f.startOn(i, old, env)
			}
			f.checkOldCommands()
			l := startLoad(t, clientAddrs(f.machines), func(c *client.Config) {
				c.Dial, c.CAFile, c.CertFile, c.KeyFile = config.Dial, config.CAFile, config.CertFile, config.KeyFile
			})
			for i, m := range f.machines {
				l.awaitProgress()
				f.terminate(m)
				f.startOn(i, f.currentBinary, env)
				f.checkOldCommands()
			}
			l.awaitProgress()
			t.Logf("%d requests", l.finish())
		})
	}
}

// deploy writes the files of three nodes.
func (f *networkFleet) deploy(omitted *regexp.Regexp) {
	f.t.Helper()
	args := []string{"setup", "--dir", f.dir}
	for i := range operatorHost {
		m := f.add(fmt.Sprint("n", i+1))
		m.host, m.flags = f.lab.Addr(i).String(), []string{"--config", filepath.Join(m.dir, "lockd.yaml")}
		args = append(args, m.name+"="+m.host)
	}
	f.must(f.runOld(args...))
	for _, m := range f.machines {
		out, err := exec.CommandContext(f.t.Context(), "tar", "-xf", m.dir+".tar", "--no-same-owner",
			"--one-top-level="+m.dir).CombinedOutput()
		f.must(string(out), err)
		text, err := os.ReadFile(m.flags[1])
		settings := omitted.ReplaceAllString(f.must(string(text), err), "") + "min_free: 32MiB\n"
		settings = strings.NewReplacer("/etc/lockd", m.dir, "/var/lib/lockd", m.dir+"/data").Replace(settings)
		f.must("", os.WriteFile(m.flags[1], []byte(settings), 0o600))
	}
}

func (f *networkFleet) startOn(i int, binary string, env []string) {
	f.t.Helper()
	m := f.machines[i]
	cmd := f.lab.Command(context.WithoutCancel(f.t.Context()), i, binary, append([]string{"serve"}, m.flags...)...)
	cmd.Env = append(cmd.Environ(), env...)
	m.Process = testcluster.StartProcess(f.t, cmd, m.logFile)
}

// runOld runs the old CLI on the operator's host.
func (f *networkFleet) runOld(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), stepTimeout)
	defer cancel()
	out, err := f.lab.Command(ctx, operatorHost, f.oldBinary, append(f.tlsFlags, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("old lockd %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), nil
}

// checkOldCommands waits for a healthy cluster, and checks that each node serves the old CLI.
func (f *networkFleet) checkOldCommands() {
	f.t.Helper()
	for _, m := range f.machines {
		for _, check := range []string{"health --ready", "cluster health"} {
			f.await(check+" on "+m.name, func() error {
				_, err := f.runOld(append(strings.Fields(check), "--http", m.httpAddr())...)
				return err
			})
		}
		f.must(f.runOld("-e", m.clientAddr(), "lock", "old-client", "--", "true"))
		f.must(f.runOld("-e", m.clientAddr(), "snapshot", "save", filepath.Join(f.t.TempDir(), "backup.snap")))
	}
}
