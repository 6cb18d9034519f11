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
	namespace = "shop"
	domain    = "cluster.local."
	hosts     = 24 // host 0 is for DNS and the test's client; each pod takes the next one
	patience  = 3 * time.Minute
)

// kubelet runs pods. Its methods are for the goroutine of the test.
type kubelet struct {
	t       *testing.T
	lab     *netlab.Lab
	dns     *dns
	images  map[string]string            // directories with the programs
	secrets map[string]map[string]string // by name and key
	claims  map[string]string            // directories
	stdout  *os.File                     // of all pods, in the order of their writes
	pods    map[string]*pod
	started int
}

type pod struct {
	spec      core.PodSpec
	host      int
	container container
	cmd       *exec.Cmd
	ended     chan struct{}
}

func newKubelet(t *testing.T, images map[string]string) *kubelet {
	k := &kubelet{
		t: t, lab: netlab.New(t, hosts, 1), dns: &dns{pods: map[string]netip.Addr{}}, images: images,
		claims: map[string]string{}, pods: map[string]*pod{}, stdout: logFile(t, "standard output"),
	}
	var conn net.PacketConn
	check.OK(t, k.lab.In(0, func() (err error) {
		conn, err = net.ListenPacket("udp4", k.lab.Addr(0).String()+":53")
		return err
	}))
	var serving sync.WaitGroup
	serving.Go(func() { k.dns.serve(conn) })
	t.Cleanup(func() {
		_ = conn.Close()
		serving.Wait()
	})
	return k
}

// logFile returns a file that is printed if the test fails.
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

// run starts a pod at an address that no pod has had before.
func (k *kubelet) run(name string, spec core.PodSpec) {
	k.started++
	p := &pod{spec: spec, host: k.started, ended: make(chan struct{})}
	address, c := k.lab.Addr(p.host), spec.Containers[0]
	p.container = k.newContainer(spec)
	fields := map[string]string{"metadata.name": name, "metadata.namespace": namespace, "status.podIP": address.String()}
	references := []string{"$$", "$"}
	for _, v := range c.Env { // a variable can refer to earlier ones only
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			value = fields[v.ValueFrom.FieldRef.FieldPath]
		}
		references = append(references, "$("+v.Name+")", value)
		p.container.Env = slices.Insert(p.container.Env, 0, v.Name+"="+value) // the first of a name counts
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
	check.OK(k.t, k.lab.In(p.host, p.cmd.Start))
	go func() {
		_ = p.cmd.Wait() // ProcessState tells
		close(p.ended)
	}()
	k.t.Cleanup(func() { <-p.ended })
	k.pods[name] = p
	if spec.Subdomain != "" {
		k.dns.add(strings.Join([]string{name, spec.Subdomain, namespace, "svc", domain}, "."), address)
	}
}

func (k *kubelet) newContainer(spec core.PodSpec) container {
	image, security := k.images[spec.Containers[0].Image], spec.SecurityContext
	c := container{
		Root: k.t.TempDir(), Mounts: map[string]string{"/usr/bin": image, "/app": image},
		User: int(*security.RunAsUser), Group: int(*security.RunAsGroup), Env: []string{"PATH=/usr/bin", "LOCKD_DATA_DIR=/var/lib/lockd"},
	}
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.%s svc.%[3]s %[3]s\noptions ndots:5\n", k.lab.Addr(0), namespace, domain)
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

// volume returns a directory that belongs to root. A pod can use it only as a member of the group.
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

// stop ends a pod within its grace period, and returns its exit code. From then on packets to its address get no answer.
func (k *kubelet) stop(name string, signal syscall.Signal) int {
	k.t.Helper()
	p := k.pods[name]
	check.OK(k.t, p.cmd.Process.Signal(signal))
	select {
	case <-p.ended:
	case <-time.After(time.Duration(*p.spec.TerminationGracePeriodSeconds) * time.Second):
		k.t.Fatalf("%s has outlived its grace period", name)
	}
	delete(k.pods, name)
	k.dns.remove(k.lab.Addr(p.host))
	for other := range hosts {
		if other != p.host {
			k.lab.Set(other, p.host, netlab.Link{Cut: true})
		}
	}
	return p.cmd.ProcessState.ExitCode()
}

// exec is kubectl exec.
func (k *kubelet) exec(name, stdin string, args ...string) (out string, err error) {
	p := k.pods[name]
	cmd := p.container.command(k.t.Context(), args...)
	cmd.Stdin = strings.NewReader(stdin)
	err = k.lab.In(p.host, func() (err error) {
		out, err = check.Output(cmd)
		return err
	})
	return out, err
}

// await returns when the condition holds. No pod may end meanwhile.
func (k *kubelet) await(condition func() error) {
	k.t.Helper()
	deadline := time.After(patience)
	for err := condition(); err != nil; err = condition() {
		for name, p := range k.pods {
			select {
			case <-p.ended:
				k.t.Fatalf("%s has ended: %v", name, p.cmd.ProcessState)
			default:
			}
		}
		select {
		case <-deadline:
			k.t.Fatalf("after %v: %v", patience, err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

func (k *kubelet) probe(name string, p *core.Probe) error {
	_, err := k.exec(name, "", p.Exec.Command...)
	return err
}

func (k *kubelet) awaitAlive(name string) {
	k.t.Helper()
	c := k.pods[name].spec.Containers[0]
	k.await(func() error { return k.probe(name, c.StartupProbe) })
	k.await(func() error { return k.probe(name, c.LivenessProbe) })
}

func (k *kubelet) ready(name string) error {
	return k.probe(name, k.pods[name].spec.Containers[0].ReadinessProbe)
}
