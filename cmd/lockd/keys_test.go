//go:build unix

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/internal/security/impersonate"
	"github.com/lockd/lockd/internal/test/tier"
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
			out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}) })
			checkWidth(t, out)
			fmt.Fprintf(&all, "-- %s --\n%s\nbreak: %s\n", incident.name, out,
				strings.Join(lockview.ExplainBreak(e.Lock.Name, incident.holder, 30*s, 0), "\nbreak: "))
		}
	})
	checkGolden(t, "why_keys.txt", all.String())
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

// putRedisKey creates a key as the gateway does, and returns its token.
func putRedisKey(t *testing.T, c *client.Client, name string, ttl time.Duration) uint64 {
	t.Helper()
	ctx := impersonate.NewContext(t.Context(), impersonate.Principal{Identity: "web1", Program: "redis"})
	key := client.KeyUpdate{Name: name, Action: client.KeyPut, TTL: ttl, Value: []byte("r4nd")}
	token, err := c.UpdateKeys(ctx, key)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// checkCommand runs a command line and checks its exit code and a part of its output.
func checkCommand(t *testing.T, endpoint, line string, wantCode int, want string) {
	t.Helper()
	stdout, stderr, code := clitest.Run(t, endpoint, strings.Fields(line)...)
	if code != wantCode || !strings.Contains(stdout+stderr, want) {
		t.Errorf("lockd %s: got exit code %d and output:\n%s%s\nwant %d and %q",
			line, code, stdout, stderr, wantCode, want)
	}
}

func TestKeyWithoutExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	ref := client.LeaseRef{Name: "a", ID: client.LeaseID{15: 1}, Token: putRedisKey(t, c, "a", client.NoExpiry)}
	checkCommand(t, endpoint, "show a", 0, "key, no expiry  r4nd")
	checkCommand(t, endpoint, "show a -o json", 0, `"no_expiry": true`)
	checkCommand(t, endpoint, "ls", 0, "lease,no-expiry")
	checkCommand(t, endpoint, "ls -o json", 0, `"lease, no expiry"`)
	checkCommand(t, endpoint, "why a", 0, ", with no expiry\n")
	checkCommand(t, endpoint, "lease show "+ref.String(), exit.Failure, "already ended")
	checkCommand(t, endpoint, "break a --grace 0s", exit.Failure, fmt.Sprintf("break a --token %d --now", ref.Token))
	checkCommand(t, endpoint, "break a --now", 0, "revoked")
	checkCommand(t, endpoint, "why a", 0, "is free")
}

func TestBreakWaitsForKeyWithExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	token := putRedisKey(t, c, "a", time.Hour)
	p := clitest.NewProcess(t, endpoint, "break", "a", "--grace", "0s").Start()
	clitest.WaitFor(t, "the break", func() bool {
		info, err := c.Get(t.Context(), "a")
		return err == nil && info.Holders[0].Broken != nil
	})
	deletion := client.KeyUpdate{Name: "a", InUse: true, Token: token, Action: client.KeyDelete}
	if _, err := c.UpdateKeys(t.Context(), deletion); err != nil {
		t.Fatal(err)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

func TestLeaseShowAfterDelayedRelease(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	l, err := c.AcquireLease(t.Context(), "a", time.Hour)
	if err == nil {
		err = l.ReleaseAfter(t.Context(), time.Hour)
	}
	if err != nil {
		t.Fatal(err)
	}
	checkCommand(t, endpoint, "lease show "+l.Ref().String(), exit.Failure, "already ended")
}

func TestRestoreReportsKeysWithoutExpiry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := clitest.StartCluster(t, 1)
	c := clitest.NewClient(t, cluster.Endpoints()[0])
	putRedisKey(t, c, "a", client.NoExpiry)
	putRedisKey(t, c, "b", time.Hour)
	var snapshot strings.Builder
	file := filepath.Join(t.TempDir(), "lockd.snap")
	if err := cluster.Server(0).SaveSnapshot(t.Context(), &snapshot); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(snapshot.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	restore := func() string { return "snapshot restore " + file + " --name n1 --data-dir " + t.TempDir() + "/data" }
	checkCommand(t, "", "snapshot inspect -o json "+file, 0, `"keys_without_expiry": 1`)
	checkCommand(t, "", restore(), 0, "has 1 key without an expiry")
	checkCommand(t, "", restore()+" -o json", 0, `"wait_ms": 2592000000`)
}
