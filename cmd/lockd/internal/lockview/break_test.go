package lockview

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
)

func TestExplainBreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			notified = `notified job to release "x" (held for 5m)`
			lease    = `job holds "x" as a lease (held for 5m) and is notified at its next renewal`
			upTo     = "unless the holder releases the lock, the break takes up to "
			pending  = `"x" is already being broken by ann (authenticated as ops), reason "stuck"; `
		)
		session := client.SessionID{1}
		brokenFor := func(d time.Duration) *client.BrokenError {
			return &client.BrokenError{By: "ann", Account: "ops", Reason: "stuck", Until: time.Now().Add(d)}
		}
		disconnected := client.Liveness{
			State: client.LivenessDisconnected, KeepAliveAge: 4 * time.Second, DisconnectedFor: 3 * time.Second,
			ExpiresIn: 11 * time.Second,
		}
		for _, test := range []struct {
			holder client.Holder
			ttl    time.Duration
			want   []string
		}{
			{client.Holder{Session: session}, time.Second, []string{notified, upTo + "30s (the grace period)"}},
			{client.Holder{Session: session}, time.Minute, []string{
				notified, upTo + "1m (the TTL of its session, which is longer than the grace period)",
			}},
			{client.Holder{Session: session}, 0, []string{
				notified, upTo + "30s (the grace period), or the TTL of its session if that is longer",
			}},
			{client.Holder{Left: time.Hour}, 0, []string{
				lease, "the break can take up to 1h, until the lease expires: its holder may rely on it until then",
			}},
			{client.Holder{Left: time.Second}, 0, []string{
				lease,
				"the break can take up to 30s: the lease expires in 1s, but can be renewed during the grace period",
			}},
			{client.Holder{Session: session, Liveness: disconnected}, time.Minute, []string{
				`job holds "x" (held for 5m) and cannot be notified now: disconnected 3s ago, ` +
					"last keepalive 4s ago, expires in 11s",
				"unless the holder reconnects, the break takes up to 11s, until its session expires: " +
					"it may rely on the lock until then",
			}},
			{client.Holder{Session: session, Broken: brokenFor(9 * time.Second)}, time.Second, []string{
				pending + "that break stays in effect, because its grace period ends first",
				notified, upTo + "9s (the grace period)",
			}},
			{client.Holder{Session: session, Broken: brokenFor(time.Hour)}, time.Second, []string{
				pending + "this break replaces it, because its grace period ends first",
				notified, upTo + "30s (the grace period)",
			}},
		} {
			test.holder.Identity, test.holder.Since = "job", 5*time.Minute
			if diff := cmp.Diff(test.want, ExplainBreak("x", test.holder, 30*time.Second, test.ttl)); diff != "" {
				t.Errorf("messages differ (-want +got):\n%s", diff)
			}
		}
	})
}
