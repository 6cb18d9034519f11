package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

// BenchmarkRules: what access rules cost the node of a client for a pair of an Acquire and a Release. The last rule of the identity is the one that
// allows it.
func BenchmarkRules(b *testing.B) {
	for _, rules := range []int{1, 100} {
		b.Run(fmt.Sprint("rules=", rules), func(b *testing.B) {
			text := "anonymous: { may: [" + strings.Repeat("{ hold: others/ }, ", rules-1) + "{ hold: jobs/ }] }"
			parsed, err := access.Parse([]byte(text))
			if err != nil {
				b.Fatal(err)
			}
			c := &client{server: &Server{o: Options{Access: func() *access.Rules { return parsed }}}}
			c.server.version.Store(locktable.VersionMax)
			pass := func(m wire.Message, change locktable.Command) {
				if c.allows(m, "jobs/nightly") != nil {
					b.Fatal("refused")
				}
				name, _ := c.withinRate(m.Type())
				c.onBehalf(change)
				c.server.quotas.RecordApplied(name)
				c.server.quotas.EndCommand(name)
			}
			acquire, acquired := &wire.Acquire{Names: []string{"jobs/nightly"}}, &locktable.Acquire{}
			release, released := &wire.Release{Name: "jobs/nightly"}, &locktable.Release{}
			b.ReportAllocs()
			for b.Loop() {
				pass(acquire, acquired)
				pass(release, released)
			}
		})
	}
}
