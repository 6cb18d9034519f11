package kubernetes_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

func TestScenarios(t *testing.T) {
	netlab.RequireRoot(t)
	// Starting a process blocks one of the GOMAXPROCS threads. Add threads so that the simulated
	// network keeps forwarding packets in the meantime.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 5))
	binDir := t.TempDir()
	build := check.Command(t, "go", "build", "-C", "../..", "-buildvcs=false", "-ldflags=-s",
		"-o", binDir, "./cmd/lockd")
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	_, err := check.Output(build)
	check.OK(t, err)
	check.Run(t, "go", "build", "-buildvcs=false", "-o", binDir, "./testdata/scheduler")
	images := map[string]string{"lockd:dev": binDir, "lockd:next": binDir, "scheduler:dev": binDir}
	if old := os.Getenv("LOCKD_OLD_DIR"); old != "" { // contains an older lockd to upgrade from
		images["lockd:dev"] = old
	}
	// The scenarios mostly wait, so run them all concurrently without t.Parallel's limit.
	var wg sync.WaitGroup
	for _, s := range []struct {
		name string
		run  func(*testing.T, *cluster)
		long bool
	}{
		{"drain and upgrade", drainAndUpgrade, false},
		{"all addresses change", changeAllAddresses, false},
		{"new volume", replaceVolume, false},
		{"restore", restore, true},
		{"resize", resize, true},
	} {
		wg.Go(func() {
			t.Run(s.name, func(t *testing.T) {
				if s.long && os.Getenv("LOCKD_LONG") != "1" {
					t.Skip("LOCKD_LONG=1 is not set")
				}
				s.run(t, &cluster{kubelet: newKubelet(t, images), manifests: load(t, "lockd.yaml")})
			})
		})
	}
	wg.Wait()
}

// drainAndUpgrade replaces every lockd pod and verifies that no request fails and that the active
// worker keeps its leadership.
func drainAndUpgrade(t *testing.T, c *cluster) {
	c.reconcile()
	workers := load(t, "worker.yaml").deployment.Spec
	command := &workers.Template.Spec.Containers[0].Command
	// Use long timeouts to tolerate a busy machine.
	*command = slices.Insert(*command, slices.Index(*command, "--"), "--ttl=1m", "--timeout=1m")
	for i := range *workers.Replicas {
		c.run(fmt.Sprint("scheduler-", i), workers.Template.Spec)
	}
	first := c.waitEvents(1)[0]
	stop := c.startLoad()

	transfers := 0
	evict := func(name string) {
		before := c.countTransfers(name)
		c.evict(name)
		for _, other := range c.podNames() {
			if other != name {
				c.waitFor(func() error { return c.checkReady(other) })
			}
		}
		transfers += c.countTransfers(name) - before
	}
	evict(c.waitHealthy().Leader)
	c.mustLockd(first.pod, "lease acquire while/drained")
	c.reconcile()
	c.rollOut(render(t, "lockd", "--set=image.tag=next"), evict)
	c.waitHealthy()
	check.OK(t, stop())
	t.Logf("%d transfers", transfers)
	// A leadership transfer can time out on a busy machine, so require only one to succeed.
	if transfers == 0 {
		t.Error("no pod transferred leadership during shutdown")
	}
	checkEqual(t, "number of worker events", len(c.waitEvents(1)), 1)

	c.stop(first.pod, syscall.SIGTERM)
	events := c.waitEvents(3)
	if next := events[2]; events[1] != (event{"stop", first.pod, first.token}) ||
		next.pod == first.pod || next.token <= first.token {
		t.Errorf("got events %v, want the first worker to stop and the other to start with a higher token", events)
	}
}

// changeAllAddresses kills all pods and verifies that their replacements find each other by name. A
// pod without its peers must be live but not ready.
func changeAllAddresses(t *testing.T, c *cluster) {
	c.reconcile()
	c.createLease()
	for _, name := range c.podNames() {
		c.stop(name, syscall.SIGKILL)
	}
	c.create("lockd-2")
	c.waitAlive("lockd-2")
	if c.checkReady("lockd-2") == nil {
		t.Error("pod is ready without a quorum")
	}
	c.reconcile()
	c.waitHealthy()
	c.checkLease("lockd-2")
	if conn, err := c.dial(t.Context(), "lockd-0.lockd."+namespace+".svc:7403"); err == nil {
		_ = conn.Close()
		t.Error("HTTP port is reachable from other pods")
	}
}

// replaceVolume verifies that a pod that loses its volume catches up and becomes a voter
// automatically. The cluster uses all of the chart's Secrets.
func replaceVolume(t *testing.T, c *cluster) {
	c.manifests = render(t, "prod",
		"--set=secrets.tls=tls,secrets.gossip=gossip,secrets.access=access,settings.replace_after=10s",
		`--set-json=allow.http=[{"podSelector":{}}]`)
	c.secrets = newSecrets(t, c.statefulSet.Name)
	c.flags = []string{"--credential-file=/etc/lockd/access/admin.credential"}
	c.reconcile()
	c.createLease()
	lostMember := c.waitHealthy().Servers[0]
	c.stop(lostMember.Name, syscall.SIGKILL)
	delete(c.claims, "data-"+lostMember.Name)
	c.reconcile()
	c.waitHealthy(lostMember.ID)
	c.evict(c.podNames()[1]) // the quorum now depends on the new member
	c.checkLease(lostMember.Name)

	c.flags = nil
	if _, err := c.runLockd(lostMember.Name, "show kept"); !strings.Contains(fmt.Sprint(err), "anonymous") {
		t.Errorf("request without a credential: got %v, want an error for the anonymous identity", err)
	}
}

func newSecrets(t *testing.T, name string) map[string]map[string]string {
	dir := t.TempDir()
	check.Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
		"-nodes", "-subj", "/CN=lockd",
		"-addext", fmt.Sprintf("subjectAltName=DNS:*.%s.%s.svc,DNS:node.%[1]s.%[2]s.lockd", name, namespace),
		"-addext", "extendedKeyUsage=serverAuth,clientAuth", "-keyout", dir+"/key", "-out", dir+"/crt")
	certificate, credential := check.Read(t, dir+"/crt"), strings.Repeat("test", 8)
	rules := fmt.Sprintf(`identities: {admin: {credentials: ["sha256:%x"], may: [{hold: "", admin: true}]}}`,
		sha256.Sum256([]byte(credential)))
	return map[string]map[string]string{
		"tls":    {"tls.crt": certificate, "ca.crt": certificate, "tls.key": check.Read(t, dir+"/key")},
		"gossip": {"gossip.key": strings.Repeat("key0", 8)},
		"access": {"access.yaml": rules, "admin.credential": credential},
	}
}

// restore follows the backup, restore and recovery procedures in docs/kubernetes.md.
func restore(t *testing.T, c *cluster) {
	c.reconcile()
	c.createLease()
	backup := c.mustLockd("lockd-0", "snapshot save -")
	const dir = "/var/lib/lockd/restored"
	list := fmt.Sprintf("lockd-0=lockd-0.%s,lockd-1=lockd-1.%[1]s,lockd-2=lockd-2.%[1]s",
		"lockd."+namespace+".svc:7401")
	maintenance := load(t, "maintenance.yaml").pod
	for _, step := range []struct{ command, settings string }{
		{
			"snapshot restore - --initial-cluster " + list,
			",settings.bootstrap_expect=0,settings.initial_cluster={" + list + "}",
		},
		{"cluster recover --yes", ""},
	} {
		for _, name := range c.podNames() {
			c.evict(name)
		}
		delete(c.claims, "data-lockd-1")
		delete(c.claims, "data-lockd-2")
		c.run(maintenance.Name, maintenance.Spec)
		c.waitFor(func() error { _, err := c.runLockd(maintenance.Name, "health"); return err })
		_, err := c.exec(maintenance.Name, backup, strings.Fields("lockd "+step.command+" --data-dir "+dir)...)
		check.OK(t, err)
		c.evict(maintenance.Name)
		c.manifests = render(t, "lockd", "--set=settings.data_dir="+dir+step.settings)
		c.reconcile()
		c.waitHealthy()
		c.checkLease("lockd-2")
	}
}

// resize follows the procedure for resizing a cluster in docs/kubernetes.md.
func resize(t *testing.T, c *cluster) {
	c.reconcile()
	stop := c.startLoad()
	c.rollOut(render(t, "lockd", "--set=settings.declared_size=5"), c.evict)
	c.rollOut(render(t, "lockd", "--set=replicas=5"), c.evict)
	c.waitHealthy()
	c.mustLockd("lockd-0", "cluster transfer lockd-0")
	c.mustLockd("lockd-0", "cluster remove lockd-4")
	c.mustLockd("lockd-0", "cluster remove lockd-3")
	c.rollOut(render(t, "lockd"), c.evict)
	c.waitHealthy()
	check.OK(t, stop())
}

func (c *cluster) createLease() {
	c.mustLockd(c.podNames()[0], "lease acquire kept --value from-before")
}

func (c *cluster) checkLease(pod string) {
	c.t.Helper()
	if out := c.mustLockd(pod, "show kept"); !strings.Contains(out, "from-before") {
		c.t.Errorf("lease not found via %s: %s", pod, out)
	}
}

// startLoad repeatedly acquires and releases a lock in the background. The returned function stops
// the load and returns the first error.
func (c *cluster) startLoad() (stop func() error) {
	config := client.Config{Dial: c.dial, TTL: time.Minute, RequestTimeout: time.Minute}
	for _, name := range c.podNames() {
		config.Endpoints = append(config.Endpoints,
			fmt.Sprintf("%s.%s.%s.svc:%d", name, c.service.Name, namespace, c.service.Spec.Ports[0].Port))
	}
	lockClient, err := client.New(config)
	check.OK(c.t, err)
	ctx, done, result := c.t.Context(), make(chan struct{}), make(chan error, 1)
	go func() { result <- errors.Join(lockUntil(c.t, lockClient, done), lockClient.Close(ctx)) }()
	stop = sync.OnceValue(func() error {
		close(done)
		return <-result
	})
	c.t.Cleanup(func() { _ = stop() })
	return stop
}

func lockUntil(t *testing.T, lockClient *client.Client, done <-chan struct{}) error {
	var last uint64
	var maxLatency time.Duration
	defer func() { t.Logf("maximum lock/unlock latency: %v", maxLatency) }()
	for {
		start := time.Now()
		err := lockClient.WithLock(t.Context(), "busy", func(_ context.Context, l *client.Lock) error {
			if l.Token() <= last {
				return fmt.Errorf("got token %d, want greater than %d", l.Token(), last)
			}
			last = l.Token()
			return nil
		})
		maxLatency = max(maxLatency, time.Since(start))
		if err != nil {
			return err
		}
		select {
		case <-done:
			return nil
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// event is a line of output from testdata/scheduler.
type event struct {
	action, pod string
	token       uint64
}

func (k *kubelet) waitEvents(n int) (events []event) {
	k.t.Helper()
	k.waitFor(func() error {
		events = nil
		for line := range strings.Lines(check.Read(k.t, k.stdout.Name())) {
			var e event
			if _, err := fmt.Sscan(line, &e.action, &e.pod, &e.token); err == nil {
				events = append(events, e)
			}
		}
		if len(events) < n {
			return fmt.Errorf("want %d worker events, got %v", n, events)
		}
		return nil
	})
	return events
}
