//go:build unix

package lockcmd

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestUnquotedLeaseReference(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	cl := clitest.NewClient(t, endpoint)
	dir := t.TempDir()
	for i := range 20 { // enough for an expansion to exceed the maximum length of a name
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%0100d.log", i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{
		"gpu 4", "gpu  4", " gpu", "gpu ", "jobs/*", "rm * now", "rm *1.log", "rsync -a /data",
		"du -h /data", "man --help",
		`$(a) 'b' "c"; \d & [e]`,
	} {
		t.Run(name, func(t *testing.T) {
			// A later holder hides the token of the first one from listings.
			first, err := cl.TryLease(t.Context(), name, time.Minute, client.Shared())
			if err != nil {
				t.Fatal(err)
			}
			clitest.MustLock(t, cl, name, client.Shared())
			script := `set -e; "$0" lease renew $ref --ttl 2m; "$0" lease set-value $ref --value v
				"$0" lease show $ref >&2; "$0" lease release $ref`
			sh := exec.CommandContext(t.Context(), "sh", "-c", script, executable(t))
			sh.Dir, sh.Env = dir, append(clitest.NewProcess(t, endpoint).Env, "ref="+first.Ref().String())
			var stderr strings.Builder
			sh.Stderr = &stderr
			if stdout, err := sh.Output(); err != nil || string(stdout) != first.Ref().String()+"\n" {
				t.Errorf("got %v, stdout %q, stderr: %s", err, stdout, &stderr)
			}
			if _, holders := clitest.LockCounts(t, cl, name); holders != 1 {
				t.Errorf("got %d holders after the release, want 1", holders)
			}
		})
	}
}

func executable(t *testing.T) string {
	t.Helper()
	path, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestExtraArgumentAfterLeaseReference(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	cl := clitest.NewClient(t, endpoint)
	for _, name := range []string{"gpu", "gpu 4"} {
		l, err := cl.TryLease(t.Context(), name, time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		ref := l.Ref().String()
		for extra, want := range map[string]string{
			"2h": `"2h"`, "--timeotu=2h": "did you mean --timeout?", ref: "more than one REFERENCE",
		} {
			for _, words := range [][]string{{ref}, strings.Fields(ref)} {
				args := append(append([]string{"-e", endpoint, "lease", "release"}, words...), extra)
				_, stderr, code := runInProcess(t, args...)
				if code != exit.Usage || !strings.Contains(stderr, want) ||
					strings.Contains(stderr, l.Ref().ID.String()) {
					t.Errorf("%q: got exit code %d, stderr: %s", args, code, stderr)
				}
			}
		}
		args := append([]string{"-e", endpoint, "lease", "release"}, strings.Fields(ref+" -h")...)
		if _, stderr, code := runInProcess(t, args...); code != exit.Usage {
			t.Errorf("%q: got exit code %d, stderr: %s", args, code, stderr)
		}
		if _, stderr, code := runInProcess(t, "-e", endpoint, "lease", "release", ref+"\r"); code != 0 {
			t.Errorf("release %q after the errors: got exit code %d, stderr: %s", name, code, stderr)
		}
	}
}

func TestLeaseOfSeveralNames(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	run := func(want int, args ...string) string {
		t.Helper()
		stdout, stderr, code := runInProcess(t, append([]string{"-e", endpoint, "lease"}, args...)...)
		if code != want {
			t.Fatalf("%q: got exit code %d, want %d; stderr: %s", args, code, want, stderr)
		}
		return stdout
	}
	run(exit.Usage, "acquire", "a", "b")
	var view struct {
		Reference string   `json:"reference"`
		Names     []string `json:"names"`
	}
	if err := json.Unmarshal([]byte(run(0, "acquire", "--all", "a", "b", "-o", "json")), &view); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"a", "b"}, view.Names); diff != "" {
		t.Errorf("names (-want +got):\n%s", diff)
	}
	run(exit.NotAcquired, "acquire", "--all", "c", "b", "--try")
	run(exit.Usage, "set-value", view.Reference)
	run(0, "set-value", view.Reference, "--value", "step 2")
	info, err := clitest.NewClient(t, endpoint).Get(t.Context(), "b")
	if err != nil || string(info.Holders[0].Value) != "step 2" {
		t.Errorf("got %+v, %v; want the new value", info, err)
	}
	run(0, "release", view.Reference)
	run(exit.Failure, "set-value", view.Reference, "--value", "step 3")
	run(0, "acquire", "--all", "c", "b", "--try")
}
