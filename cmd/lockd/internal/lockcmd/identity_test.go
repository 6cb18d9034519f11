//go:build unix

package lockcmd

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestIdentityAndProgram checks what a command sees when it inspects its own hold.
func TestIdentityAndProgram(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	const script = `echo "$LOCKD_IDENTITY" >&2; ` + clitest.EnvRunMain + `=1 "$LOCKD" show x -o json`
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"lock", "x", "-c", script}, "inherited"},
		{[]string{"elect", "--identity", "pod 1", "x", "--", "/bin/sh", "-c", script}, "pod 1"},
	} {
		p := clitest.NewProcess(t, endpoint, test.args...)
		p.Env = append(p.Env, "LOCKD="+os.Args[0], "LOCKD_IDENTITY=inherited\r")
		code := p.Start().ExitCode()
		var lock struct{ Holders []apitypes.Holder }
		if err := json.Unmarshal([]byte(p.OutBuf.String()), &lock); err != nil || code != 0 {
			t.Fatalf("%s: %v, exit code %d, stderr: %s", test.args[0], err, code, p.ErrBuf.String())
		}
		if h := lock.Holders[0]; h.Identity != test.want || h.Program != "sh" || p.ErrBuf.String() != test.want+"\n" {
			t.Errorf("%s: got %+v and LOCKD_IDENTITY %q, want identity %q and program sh",
				test.args[0], h, p.ErrBuf.String(), test.want)
		}
	}

	args := []string{"acquire", "y"}
	for _, want := range []string{"first", "second"} {
		ref, stderr, _ := clitest.Run(t, endpoint, "lease", args[0], args[1], "--identity", want)
		if info, err := c.Get(t.Context(), "y"); err != nil || info.Holders[0].Identity != want {
			t.Fatalf("lease %s: got %+v, %v; want identity %q; stderr: %s", args[0], info, err, want, stderr)
		}
		args = []string{"take", strings.TrimSpace(ref)}
	}
}
