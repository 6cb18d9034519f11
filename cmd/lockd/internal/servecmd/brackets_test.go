//go:build unix

package servecmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
)

func TestEveryAddressSettingSuggestsBrackets(t *testing.T) {
	for _, s := range config.Settings() {
		if cmdline.KindOf(s.Flag(config.Defaults())) != cmdline.KindAddress {
			continue
		}
		prefix := map[string]string{"initial-cluster": "n1=", "http-public-url": "https://"}[s.Name]
		// With the first port, the value is also a valid address without a port.
		for _, port := range []string{"7400", "17400"} {
			forEachSource(t, s.Name, prefix+"fd00::1:"+port, func(t *testing.T, _, stderr string, _ int) {
				if want := "use brackets, as in " + prefix + "[fd00::1]:" + port; !strings.Contains(stderr, want) {
					t.Errorf("got stderr %q, want %q", stderr, want)
				}
			})
		}
	}
}
