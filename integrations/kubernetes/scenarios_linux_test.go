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
	netlab.Need(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.NumCPU() + 5)) // a fork holds a processor, and this process carries all packets
	programs := t.TempDir()
	build := check.Command(t, "go", "build", "-C", "../..", "-buildvcs=false", "-ldflags=-s", "-o", programs, "./cmd/lockd")
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	_, err := check.Output(build)
	check.OK(t, err)
	check.Run(t, "go", "build", "-buildvcs=false", "-o", programs, "./testdata/scheduler")
	images := map[string]string{"lockd:dev": programs, "lockd:next": programs, "scheduler:dev": programs}
	if old := os.Getenv("LOCKD_OLD_DIR"); old != "" { // has an earlier lockd, to upgrade from
		images["lockd:dev"] = old
	}
	var all sync.WaitGroup // they mostly wait, so the limit of t.Parallel would waste time
	for _, s := range []struct {
		name string
		run  func(*testing.T, *cluster)
		long bool
	}{
		{"drain and upgrade", drainAndUpgrade, false},
		{"all addresses change", allAddressesChange, false},
		{"new volume", newVolume, false},
		{"restore", restore, true},
		{"resize", resize, true},
	} {
		all.Go(func() {
			t.Run(s.name, func(t *testing.T) {
				if s.long && os.Getenv("LOCKD_LONG") != "1" {
					t.Skip("LOCKD_LONG=1 is not set")
				}
				s.run(t, &cluster{kubelet: newKubelet(t, images), manifests: load(t, "lockd.yaml")})
			})
		})
	}
	all.Wait()
}

// No request fails, and the active worker stays active, while every pod is replaced.
func drainAndUpgrade(t *testing.T, c *cluster) {
	c.reconcile()
	workers := load(t, "worker.yaml").deployment.Spec
	command := &workers.Template.Spec.Containers[0].Command
	*command = slices.Insert(*command, slices.Index(*command, "--"), "--ttl=1m", "--timeout=1m") // for a busy machine
	for i := range *workers.Replicas {
		c.run(fmt.Sprint("scheduler-", i), workers.Template.Spec)
	}
	first := c.awaitEvents(1)[0]
	stop := c.keepLocking()

	handovers := 0
	evict := func(name string) {
		before := c.handovers(name)
		c.evict(name)
		for _, other := range c.names() {
			if other != name {
				c.await(func() error { return c.ready(other) })
			}
		}
		handovers += c.handovers(name) - before
	}
	evict(c.awaitHealthy().Leader)
	c.lockd(first.pod, "lease acquire while/drained")
	c.reconcile()
	c.rollOut(render(t, "lockd", "--set=image.tag=next"), evict)
	c.awaitHealthy()
	check.OK(t, stop())
	t.Logf("%d handovers", handovers)
	if handovers == 0 { // a busy machine can miss the deadline of a single one
		t.Error("no stopping pod has handed leadership over")
	}
	equal(t, "starts and stops of workers", len(c.awaitEvents(1)), 1)

	c.stop(first.pod, syscall.SIGTERM)
	events := c.awaitEvents(3)
	if next := events[2]; events[1] != (event{"stop", first.pod, first.token}) || next.pod == first.pod || next.token <= first.token {
		t.Errorf("want the first worker to stop, and then the other to start with a higher token: %v", events)
	}
}

// The pods find each other by name after all of them were killed. One that is alone lives, but is not ready.
func allAddressesChange(t *testing.T, c *cluster) {
	c.reconcile()
	c.leaveLease()
	for _, name := range c.names() {
		c.stop(name, syscall.SIGKILL)
	}
	c.create("lockd-2")
	c.awaitAlive("lockd-2")
	if c.ready("lockd-2") == nil {
		t.Error("a pod is ready without a majority")
	}
	c.reconcile()
	c.awaitHealthy()
	c.findLease("lockd-2")
	if conn, err := c.dial(t.Context(), "lockd-0.lockd."+namespace+".svc:7403"); err == nil {
		_ = conn.Close()
		t.Error("other pods reach the HTTP port")
	}
}

// A pod that has lost its volume gets the state and a vote without an operator. This cluster uses all Secrets.
func newVolume(t *testing.T, c *cluster) {
	c.manifests = render(t, "prod", "--set=secrets.tls=tls,secrets.gossip=gossip,secrets.access=access,settings.replace_after=10s",
		`--set-json=allow.http=[{"podSelector":{}}]`)
	c.secrets = secrets(t, c.set.Name)
	c.flags = []string{"--credential-file=/etc/lockd/access/admin.credential"}
	c.reconcile()
	c.leaveLease()
	lost := c.awaitHealthy().Servers[0]
	c.stop(lost.Name, syscall.SIGKILL)
	delete(c.claims, "data-"+lost.Name)
	c.reconcile()
	c.awaitHealthy(lost.ID)
	c.evict(c.names()[1]) // the majority needs the new member now
	c.findLease(lost.Name)

	c.flags = nil
	if _, err := c.try(lost.Name, "show kept"); !strings.Contains(fmt.Sprint(err), "anonymous") {
		t.Errorf("without a credential: got %v, want a refusal", err)
	}
}

func secrets(t *testing.T, name string) map[string]map[string]string {
	dir := t.TempDir()
	check.Run(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=lockd",
		"-addext", fmt.Sprintf("subjectAltName=DNS:*.%s.%s.svc,DNS:node.%[1]s.%[2]s.lockd", name, namespace),
		"-addext", "extendedKeyUsage=serverAuth,clientAuth", "-keyout", dir+"/key", "-out", dir+"/crt")
	certificate, credential := check.Read(t, dir+"/crt"), strings.Repeat("test", 8)
	rules := fmt.Sprintf(`identities: {admin: {credentials: ["sha256:%x"], may: [{hold: "", admin: true}]}}`, sha256.Sum256([]byte(credential)))
	return map[string]map[string]string{
		"tls":    {"tls.crt": certificate, "ca.crt": certificate, "tls.key": check.Read(t, dir+"/key")},
		"gossip": {"gossip.key": strings.Repeat("key0", 8)},
		"access": {"access.yaml": rules, "admin.credential": credential},
	}
}

// The steps of "Back up and restore" and "Recover from one volume" in docs/kubernetes.md.
func restore(t *testing.T, c *cluster) {
	c.reconcile()
	c.leaveLease()
	backup := c.lockd("lockd-0", "snapshot save -")
	const dir = "/var/lib/lockd/restored"
	list := fmt.Sprintf("lockd-0=lockd-0.%s,lockd-1=lockd-1.%[1]s,lockd-2=lockd-2.%[1]s", "lockd."+namespace+".svc:7401")
	maintenance := load(t, "maintenance.yaml").pod
	for _, step := range []struct{ command, settings string }{
		{"snapshot restore - --initial-cluster " + list, ",settings.bootstrap_expect=0,settings.initial_cluster={" + list + "}"},
		{"cluster recover --yes", ""},
	} {
		for _, name := range c.names() {
			c.evict(name)
		}
		delete(c.claims, "data-lockd-1")
		delete(c.claims, "data-lockd-2")
		c.run(maintenance.Name, maintenance.Spec)
		c.await(func() error { _, err := c.try(maintenance.Name, "health"); return err })
		_, err := c.exec(maintenance.Name, backup, strings.Fields("lockd "+step.command+" --data-dir "+dir)...)
		check.OK(t, err)
		c.evict(maintenance.Name)
		c.manifests = render(t, "lockd", "--set=settings.data_dir="+dir+step.settings)
		c.reconcile()
		c.awaitHealthy()
		c.findLease("lockd-2")
	}
}

// The steps of "Change the size" in docs/kubernetes.md.
func resize(t *testing.T, c *cluster) {
	c.reconcile()
	stop := c.keepLocking()
	c.rollOut(render(t, "lockd", "--set=settings.declared_size=5"), c.evict)
	c.rollOut(render(t, "lockd", "--set=replicas=5"), c.evict)
	c.awaitHealthy()
	c.lockd("lockd-0", "cluster transfer lockd-0")
	c.lockd("lockd-0", "cluster remove lockd-4")
	c.lockd("lockd-0", "cluster remove lockd-3")
	c.rollOut(render(t, "lockd"), c.evict)
	c.awaitHealthy()
	check.OK(t, stop())
}

func (c *cluster) leaveLease() { c.lockd(c.names()[0], "lease acquire kept --value from-before") }

func (c *cluster) findLease(pod string) {
	c.t.Helper()
	if out := c.lockd(pod, "show kept"); !strings.Contains(out, "from-before") {
		c.t.Errorf("%s has lost the lease: %s", pod, out)
	}
}

// keepLocking takes a lock again and again. Stop returns the first failure.
func (c *cluster) keepLocking() (stop func() error) {
	config := client.Config{Dial: c.dial, TTL: time.Minute, RequestTimeout: time.Minute}
	for _, name := range c.names() {
		config.Endpoints = append(config.Endpoints, fmt.Sprintf("%s.%s.%s.svc:%d", name, c.service.Name, namespace, c.service.Spec.Ports[0].Port))
	}
	locks, err := client.New(config)
	check.OK(c.t, err)
	ctx, done, result := c.t.Context(), make(chan struct{}), make(chan error, 1)
	go func() { result <- errors.Join(lockUntil(c.t, locks, done), locks.Close(ctx)) }()
	stop = sync.OnceValue(func() error {
		close(done)
		return <-result
	})
	c.t.Cleanup(func() { _ = stop() })
	return stop
}

func lockUntil(t *testing.T, locks *client.Client, done <-chan struct{}) error {
	var last uint64
	var slowest time.Duration
	defer func() { t.Logf("the slowest lock and unlock took %v", slowest) }()
	for {
		began := time.Now()
		err := locks.WithLock(t.Context(), "busy", func(_ context.Context, l *client.Lock) error {
			if l.Token() <= last {
				return fmt.Errorf("token %d follows %d", l.Token(), last)
			}
			last = l.Token()
			return nil
		})
		slowest = max(slowest, time.Since(began))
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

// event is a line that testdata/scheduler prints.
type event struct {
	what, pod string
	token     uint64
}

func (k *kubelet) awaitEvents(n int) (events []event) {
	k.t.Helper()
	k.await(func() error {
		events = nil
		for line := range strings.Lines(check.Read(k.t, k.stdout.Name())) {
			var e event
			if _, err := fmt.Sscan(line, &e.what, &e.pod, &e.token); err == nil {
				events = append(events, e)
			}
		}
		if len(events) < n {
			return fmt.Errorf("want %d events of workers: %v", n, events)
		}
		return nil
	})
	return events
}
