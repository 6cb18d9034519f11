//go:build unix

package lockadmincmd

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestBreakOfHolderWithoutIdentity(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	unnamed := impersonate.NewContext(t.Context(), impersonate.Principal{})
	if _, err := c.AcquireLease(unnamed, "x", time.Hour); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ flag, want string }{
		{"--no-wait", `an unnamed client holds "x" as a lease`},
		{"--now", `revoked "x" from an unnamed client, which`},
	} {
		_, stderr, code := runAgainst(t, endpoint, "break", "x", test.flag)
		if code != 0 || !strings.Contains(stderr, test.want) {
			t.Errorf("%s: got exit code %d and %q, want 0 and %q", test.flag, code, stderr, test.want)
		}
	}
}
