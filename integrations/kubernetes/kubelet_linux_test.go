package kubernetes_test

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

const (
	namespace   = "shop"
	domain      = "cluster.local."
	numHosts    = 24 // host 0 runs DNS and the test client; each new pod takes the next host
	waitTimeout = 3 * time.Minute
)

// kubelet runs pods. Its methods must be called from the test goroutine.
type kubelet struct {
	t           *testing.T
	lab         *netlab.Lab
	dns         *dnsServer
	images      map[string]string            // image name to directory of binaries
	secrets     map[string]map[string]string // secret name to key to value
	claims      map[string]string            // claim name to volume directory
	stdout      *os.File                     // shared by all pods, to preserve the order of writes
	pods        map[string]*pod
	podsStarted int
}

type pod struct {
	spec      core.PodSpec
	host      int
	container container
	cmd       *exec.Cmd
	exited    chan struct{}
}

func newKubelet(t *testing.T, images map[string]string) *kubelet {
	k := &kubelet{
		t: t, lab: netlab.New(t, numHosts, 1), dns: &dnsServer{pods: map[string]netip.Addr{}}, images: images,
		claims: map[string]string{}, pods: map[string]*pod{}, stdout: logFile(t, "standard output"),
	}
	var conn net.PacketConn
	check.OK(t, k.lab.RunIn(0, func() (err error) {
		conn, err = net.ListenPacket("udp4", k.lab.Addr(0).String()+":53")
		return err
	}))
	var wg sync.WaitGroup
	wg.Go(func() { k.dns.serve(conn) })
	t.Cleanup(func() {
		_ = conn.Close()
		wg.Wait()
	})
	return k
}

// logFile returns a temporary file whose contents are logged if the test fails.
func logFile(t *testing.T, title string) *os.File {
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check.OK(t, err)
	t.Cleanup(func() {
		check.OK(t, f.Close())
		if t.Failed() {
			t.Logf("%s:\n%s", title, check.Read(t, f.Name()))
		}
	})
	return f
}

// run starts a pod with a previously unused IP address.
func (k *kubelet) run(name string, spec core.PodSpec) {
	k.podsStarted++
	p := &pod{spec: spec, host: k.podsStarted, exited: make(chan struct{})}
	address, c := k.lab.Addr(p.host), spec.Containers[0]
	p.container = k.newContainer(spec)
	fields := map[string]string{
		"metadata.name":      name,
		"metadata.namespace": namespace,
		"status.podIP":       address.String(),
	}
	references := []string{"$$", "$"}
	for _, v := range c.Env { // a variable can reference only earlier variables
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			value = fields[v.ValueFrom.FieldRef.FieldPath]
		}
		references = append(references, "$("+v.Name+")", value)
		// Prepend, because the first occurrence of a name takes precedence.
		p.container.Env = slices.Insert(p.container.Env, 0, v.Name+"="+value)
	}
	if c.Command == nil {
		c.Command = []string{"lockd"} // the image's entry point
	}
	args := slices.Concat(c.Command, c.Args)
	for i := range args {
		args[i] = strings.NewReplacer(references...).Replace(args[i])
	}
	p.cmd = p.container.command(k.t.Context(), args...)
	p.cmd.Stdout, p.cmd.Stderr = k.stdout, logFile(k.t, name+" at "+address.String())
	check.OK(k.t, k.lab.RunIn(p.host, p.cmd.Start))
	go func() {
		_ = p.cmd.Wait() // the exit status is in ProcessState
		close(p.exited)
	}()
	k.t.Cleanup(func() { <-p.exited })
	k.pods[name] = p
	if spec.Subdomain != "" {
		k.dns.add(strings.Join([]string{name, spec.Subdomain, namespace, "svc", domain}, "."), address)
	}
}

func (k *kubelet) newContainer(spec core.PodSpec) container {
	image, security := k.images[spec.Containers[0].Image], spec.SecurityContext
	c := container{
		Root:   k.t.TempDir(),
		Mounts: map[string]string{"/usr/bin": image, "/app": image},
		User:   int(*security.RunAsUser),
		Group:  int(*security.RunAsGroup),
		Env:    []string{"PATH=/usr/bin", "LOCKD_DATA_DIR=/var/lib/lockd"},
	}
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.%s svc.%[3]s %[3]s\noptions ndots:5\n",
		k.lab.Addr(0), namespace, domain)
	for path, text := range map[string]string{"/etc/resolv.conf": resolver, os.DevNull: ""} {
		check.OK(k.t, os.MkdirAll(c.Root+filepath.Dir(path), 0o755))
		check.OK(k.t, os.WriteFile(c.Root+path, []byte(text), 0o644))
	}
	group := 0
	if security.FSGroup != nil {
		group = int(*security.FSGroup)
		c.Groups = []int{group}
	}
	volumes := map[string]string{}
	for _, v := range spec.Volumes {
		volumes[v.Name] = k.volume(v, group)
	}
	for _, m := range spec.Containers[0].VolumeMounts {
		c.Mounts[m.MountPath] = volumes[m.Name]
	}
	return c
}

// volume returns the directory that backs v. It is owned by root, so a pod needs membership in
// group to use it.
func (k *kubelet) volume(v core.Volume, group int) string {
	if claim := v.PersistentVolumeClaim; claim != nil && k.claims[claim.ClaimName] != "" {
		return k.claims[claim.ClaimName]
	}
	dir := k.t.TempDir()
	check.OK(k.t, os.Chown(dir, 0, group))
	check.OK(k.t, os.Chmod(dir, 0o775|os.ModeSetgid))
	if v.Secret == nil {
		k.claims[v.PersistentVolumeClaim.ClaimName] = dir
		return dir
	}
	for key, text := range k.secrets[v.Secret.SecretName] {
		check.OK(k.t, os.WriteFile(filepath.Join(dir, key), []byte(text), os.FileMode(*v.Secret.DefaultMode)))
	}
	return dir
}

// stop signals a pod, waits up to its grace period for it to exit, and returns the exit code.
// Afterward, packets to the pod's address are dropped.
func (k *kubelet) stop(name string, signal syscall.Signal) int {
	k.t.Helper()
	p := k.pods[name]
	check.OK(k.t, p.cmd.Process.Signal(signal))
	select {
	case <-p.exited:
	case <-time.After(time.Duration(*p.spec.TerminationGracePeriodSeconds) * time.Second):
		k.t.Fatalf("%s did not exit within its grace period", name)
	}
	delete(k.pods, name)
	k.dns.remove(k.lab.Addr(p.host))
	for other := range numHosts {
		if other != p.host {
			k.lab.Set(other, p.host, netlab.Link{Cut: true})
		}
	}
	return p.cmd.ProcessState.ExitCode()
}

// exec runs a command in a pod, like kubectl exec.
func (k *kubelet) exec(name, stdin string, args ...string) (out string, err error) {
	p := k.pods[name]
	cmd := p.container.command(k.t.Context(), args...)
	cmd.Stdin = strings.NewReader(stdin)
	err = k.lab.RunIn(p.host, func() (err error) {
		out, err = check.Output(cmd)
		return err
	})
	return out, err
}

// waitFor polls until condition returns nil. It fails the test on timeout or if any pod exits.
func (k *kubelet) waitFor(condition func() error) {
	k.t.Helper()
	deadline := time.After(waitTimeout)
	for err := condition(); err != nil; err = condition() {
		for name, p := range k.pods {
			select {
			case <-p.exited:
				k.t.Fatalf("%s exited unexpectedly: %v", name, p.cmd.ProcessState)
			default:
			}
		}
		select {
		case <-deadline:
			k.t.Fatalf("timed out after %v: %v", waitTimeout, err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

func (k *kubelet) probe(name string, p *core.Probe) error {
	_, err := k.exec(name, "", p.Exec.Command...)
	return err
}

func (k *kubelet) waitAlive(name string) {
	k.t.Helper()
	c := k.pods[name].spec.Containers[0]
	k.waitFor(func() error { return k.probe(name, c.StartupProbe) })
	k.waitFor(func() error { return k.probe(name, c.LivenessProbe) })
}

func (k *kubelet) checkReady(name string) error {
	return k.probe(name, k.pods[name].spec.Containers[0].ReadinessProbe)
}
