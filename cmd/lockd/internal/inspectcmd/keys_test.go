//go:build unix

package inspectcmd

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
)

// sampleKey returns a key that was granted an hour ago. If left is 0, the key has no expiry.
func sampleKey(program string, sinceRenewal, left time.Duration) client.Holder {
	h := client.Holder{
		Identity: "web1", Host: "10.0.0.7", Origin: client.Origin{Program: program},
		Token: 903_812_345_678_001, Mode: client.ModeExclusive, Since: time.Hour, Left: left,
		Lease: client.LeaseID{15: 1}, IsKey: true, KeyDeadline: time.Hour + left,
		Liveness: client.Liveness{State: client.LivenessLease, KeepAliveAge: sinceRenewal, ExpiresIn: left},
	}
	if left == 0 {
		h.KeyDeadline = client.NoExpiry
	}
	return h
}

func TestWhyAndBreakDescribeKeys(t *testing.T) {
	const s = time.Second
	var all strings.Builder
	synctest.Test(t, func(t *testing.T) {
		broken := func(h client.Holder) client.Holder {
			h.Broken = &client.BrokenError{By: "ops1", Until: time.Now().Add(20 * s)}
			return h
		}
		young := sampleKey("redis", 2*s, 6*s)
		young.Since = time.Minute
		restored := sampleKey("kubernetes", s, 14*s)
		restored.Restored = true
		for _, incident := range []struct {
			name   string
			holder client.Holder
		}{
			{"about to expire", sampleKey("redis", time.Hour, 250*time.Millisecond)},
			{"long TTL", sampleKey("redis", time.Hour, 23*time.Hour)},
			{"no expiry", sampleKey("redis", time.Hour, 0)},
			{"renewed", young},
			{"renewed for unusually long", sampleKey("redis", 2*s, 6*s)},
			{"leader", sampleKey("kubernetes", s, 14*s)},
			{"leader whose renewals stopped", sampleKey("kubernetes", 11*s, 4*s)},
			{"restored", restored},
			{"pending break", broken(sampleKey("kubernetes", s, 14*s))},
			{"pending break without an expiry", broken(sampleKey("redis", time.Hour, 0))},
		} {
			e := explanationWith(incident.holder)
			e.Left = incident.holder.Left
			out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, noShard) })
			clitest.CheckWidth(t, out)
			fmt.Fprintf(&all, "-- %s --\n%s\nbreak: %s\n", incident.name, out,
				strings.Join(lockview.ExplainBreak(e.Lock.Name, incident.holder, 30*s, 0), "\nbreak: "))
		}
	})
	clitest.CheckGolden(t, "why_keys.txt", all.String())
}

func TestKubernetesRecordIsOmittedFromText(t *testing.T) {
	h := sampleKey("kubernetes", time.Second, 14*time.Second)
	h.Value = []byte(`{"spec":{}}`)
	info := client.LockInfo{Name: "ns/a", Holders: []client.Holder{h}}
	out := mustCapture(t, false, func(c *cmdContext) error { return lockview.PrintLock(&c.Printer, info) })
	if strings.Contains(out, "spec") {
		t.Errorf("show prints the record:\n%s", out)
	}
	got := formatEvent(client.Event{
		Kind: client.EventValueSet, Name: "ns/a", Token: 7, Mode: h.Mode, Person: h.Person, Origin: h.Origin,
		Value: h.Value,
	}, nil)
	if want := "ns/a  renewed by web1 on 10.0.0.7, token 7"; got != want {
		t.Errorf("watch prints %q, want %q", got, want)
	}
}
