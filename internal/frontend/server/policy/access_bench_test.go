package policy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// BenchmarkAccessRules measures the cost of access checks and quotas for one Acquire and Release.
// Only the identity's last rule matches.
func BenchmarkAccessRules(b *testing.B) {
	for _, rules := range []int{1, 100} {
		b.Run(fmt.Sprint("rules=", rules), func(b *testing.B) {
			text := "anonymous: { may: [" + strings.Repeat("{ hold: others/ }, ", rules-1) + "{ hold: jobs/ }] }"
			parsed, err := access.Parse([]byte(text))
			if err != nil {
				b.Fatal(err)
			}
			c := New(Options{Access: func() *access.Rules { return parsed }}).NewPrincipal(Caller{})
			check := func(m wire.Message, cmd locktable.Command) {
				if c.checkAccess(m, "jobs/nightly") != nil {
					b.Fatal("request was rejected")
				}
				name, _ := c.CheckRate(false)
				c.SetAccount(cmd)
				c.policy.quotas.RecordApplied(name)
				c.policy.quotas.EndCommand(name)
			}
			acquire, acquireCmd := &wire.Acquire{Names: []string{"jobs/nightly"}}, &locktable.Acquire{}
			release, releaseCmd := &wire.Release{Name: "jobs/nightly"}, &locktable.Release{}
			b.ReportAllocs()
			for b.Loop() {
				check(acquire, acquireCmd)
				check(release, releaseCmd)
			}
		})
	}
}
