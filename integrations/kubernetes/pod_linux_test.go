package kubernetes_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

// assignedUser is the user of a pod that specifies none. OpenShift assigns such IDs, with group 0.
const assignedUser = 1000680000

// pod is a pod on a running machine. Only its first container is run.
type pod struct {
	*core.Pod               // as first observed
	terminate chan struct{} // closed when the pod is deleted
	done      chan struct{} // closed when runPod has returned

	host      int
	container container
	args      []string
}

// runPod runs a pod until it is deleted, or until ctx is done because its machine has died.
func (k *kubelet) runPod(ctx context.Context, p *pod) {
	defer close(p.done)
	for backoff := time.Duration(0); ; backoff += 2 * time.Second {
		select {
		case <-ctx.Done():
		case <-p.terminate:
		case <-time.After(backoff):
			if p.DeletionTimestamp == nil && k.images[p.Spec.Containers[0].Image] != "" {
				if err := k.runContainer(ctx, p); ctx.Err() == nil {
					k.report(err)
				}
			}
			continue
		}
		break
	}
	for other := range numHosts {
		if p.host != 0 && other != p.host {
			k.lab.Set(other, p.host, netlab.Link{Cut: true})
		}
	}
	if ctx.Err() == nil {
		k.callForPod(http.MethodDelete, p, "", `{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, p.UID)
	}
}

// runContainer runs the pod's process once, and reports its readiness until it has exited.
func (k *kubelet) runContainer(ctx context.Context, p *pod) error {
	if p.host == 0 {
		if err := k.createSandbox(ctx, p); err != nil {
			return err
		}
	}
	cmd := p.container.command(ctx, p.args...)
	cmd.Stdout = k.stdout
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := k.lab.RunIn(p.host, cmd.Start); err != nil {
		return err
	}
	k.setRunning(p, true)
	k.report(os.WriteFile(filepath.Join(k.dir, p.Name), p.container.script(cmd.Process.Pid), 0o700))
	exited := make(chan error, 1)
	go func() {
		k.copyLog(p.Name, stderr)
		err := cmd.Wait()
		k.setRunning(p, false)
		exited <- err
	}()
	return k.supervise(ctx, p, cmd, exited)
}

func (k *kubelet) copyLog(name string, r io.Reader) {
	for lines := bufio.NewScanner(r); lines.Scan(); {
		fmt.Fprintf(k.stderr, "%s: %s\n", name, lines.Text())
	}
}

// supervise probes a process and stops it when its pod is deleted. It returns an error if the
// process crashes, or fails to shut down cleanly.
func (k *kubelet) supervise(ctx context.Context, p *pod, cmd *exec.Cmd, exited <-chan error) error {
	k.setStatus(p, false)
	c := p.Spec.Containers[0]
	var terminate <-chan struct{} // nil until the process can handle signals
	var kill <-chan time.Time
	started, ready, period := false, false, time.Second
	for {
		select {
		case err := <-exited:
			if kill == nil && ctx.Err() == nil {
				if k.setStatus(p, false); !k.allowCrashes.Load() {
					return fmt.Errorf("%s exited unexpectedly: %v", p.Name, cmd.ProcessState)
				}
			} else if err != nil && c.Name == "lockd" {
				return fmt.Errorf("stop %s: %w", p.Name, err)
			}
			return nil
		case <-terminate:
			terminate, kill = nil, time.After(time.Duration(*p.Spec.TerminationGracePeriodSeconds)*time.Second)
			_ = cmd.Process.Signal(syscall.SIGTERM) // fails only after an exit
		case <-kill:
			k.report(fmt.Errorf("%s did not exit within its grace period", p.Name))
			_ = cmd.Process.Kill()
		case <-time.After(period):
			if !started && k.probe(ctx, p, c.StartupProbe) == nil {
				started, terminate = true, p.terminate
			}
			isReady := started && (ready || !k.delayReadiness.Load()) && k.probe(ctx, p, c.ReadinessProbe) == nil
			if isReady != ready && ctx.Err() == nil {
				ready, period = isReady, 5*time.Second
				k.setStatus(p, ready)
			}
		}
	}
}

// probe runs an exec probe. A nil probe succeeds.
func (k *kubelet) probe(ctx context.Context, p *pod, probe *core.Probe) error {
	if probe == nil {
		return nil
	}
	// The default timeout of the command is too short for a busy machine.
	_, err := k.exec(ctx, p, append(slices.Clone(probe.Exec.Command), "--timeout=20s")...)
	return err
}

// exec runs a command in a pod, like kubectl exec.
func (k *kubelet) exec(ctx context.Context, p *pod, args ...string) (out string, err error) {
	err = k.lab.RunIn(p.host, func() (err error) {
		out, err = check.Output(p.container.command(ctx, args...))
		return err
	})
	return out, err
}

// setStatus reports that a pod has started, and whether it is ready.
func (k *kubelet) setStatus(p *pod, ready bool) {
	status := map[bool]core.ConditionStatus{true: core.ConditionTrue, false: core.ConditionFalse}[ready]
	k.callForPod(http.MethodPatch, p, "/status", `{"metadata": {"uid": %q}, "status": {
		"phase": "Running", "podIP": "%s", "podIPs": [{"$patch": "replace"}, {"ip": "%[2]s"}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		p.UID, k.lab.Addr(p.host), status, time.Now().Format(time.RFC3339))
}

// callForPod sends a request whose body has the pod's UID as a precondition. It ignores the errors
// that mean that the pod was deleted by force, and possibly recreated.
func (k *kubelet) callForPod(method string, p *pod, subresource, format string, args ...any) {
	err := k.cp.call(k.t.Context(), method, k.path("pods/"+p.Name+subresource), fmt.Appendf(nil, format, args...), nil)
	if e, ok := errors.AsType[*apiError](err); ok && (e.status == http.StatusNotFound ||
		e.status == http.StatusConflict || strings.Contains(e.message, "metadata.uid")) {
		return
	}
	k.report(err)
}

// createSandbox gives a pod an unused IP address, its file systems and its command line.
func (k *kubelet) createSandbox(ctx context.Context, p *pod) error {
	host := int(k.hostsUsed.Add(1))
	if host >= numHosts {
		return fmt.Errorf("start %s: all %d addresses have been used", p.Name, numHosts)
	}
	p.host = host
	image, security := k.images[p.Spec.Containers[0].Image], p.Spec.SecurityContext
	p.container = container{
		Root:   filepath.Join(k.dir, fmt.Sprint("root-", host)),
		Mounts: map[string]string{"/usr/bin": image, "/app": image},
		User:   idOr(security.RunAsUser, assignedUser),
		Group:  idOr(security.RunAsGroup, 0),
		Groups: []int{idOr(security.FSGroup, 0)},
		Env:    []string{"PATH=/usr/bin", "LOCKD_DATA_DIR=/var/lib/lockd"},
	}
	k.expandCommand(p)
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.%s svc.%[3]s %[3]s\noptions ndots:5\n",
		k.lab.Addr(0), k.namespace, domain)
	var err error
	for path, text := range map[string]string{"/etc/resolv.conf": resolver, os.DevNull: ""} {
		path = p.container.Root + path
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	for _, m := range p.Spec.Containers[0].VolumeMounts {
		v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v core.Volume) bool { return v.Name == m.Name })]
		dir, volumeErr := k.createVolume(ctx, p, v)
		p.container.Mounts[m.MountPath], err = dir, errors.Join(err, volumeErr)
	}
	return err
}

func idOr(id *int64, fallback int) int {
	if id == nil {
		return fallback
	}
	return int(*id)
}

// expandCommand sets the pod's environment and arguments, and expands their $(NAME) references.
func (k *kubelet) expandCommand(p *pod) {
	c := p.Spec.Containers[0]
	fields := map[string]string{
		"metadata.name":      p.Name,
		"metadata.namespace": p.Namespace,
		"status.podIP":       k.lab.Addr(p.host).String(),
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
	for _, arg := range slices.Concat(c.Command, c.Args) {
		p.args = append(p.args, strings.NewReplacer(references...).Replace(arg))
	}
}

// createVolume returns the directory that backs v. It is owned by root and the pod's fsGroup.
// Volumes other than claims and Secrets are empty.
func (k *kubelet) createVolume(ctx context.Context, p *pod, v core.Volume) (dir string, err error) {
	dir = p.container.Root + "-" + v.Name
	var claim core.PersistentVolumeClaim
	var secret core.Secret
	switch {
	case v.PersistentVolumeClaim != nil:
		err = k.cp.call(ctx, http.MethodGet, k.path("persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName),
			nil, &claim)
		dir = filepath.Join(k.dir, "volume-"+claim.Spec.VolumeName)
	case v.Secret != nil:
		err = k.cp.call(ctx, http.MethodGet, k.path("secrets/"+v.Secret.SecretName), nil, &secret)
	}
	err = errors.Join(err, os.MkdirAll(dir, 0o700), os.Chown(dir, 0, p.container.Groups[0]),
		os.Chmod(dir, 0o775|os.ModeSetgid))
	for key, data := range secret.Data {
		if items := v.Secret.Items; items != nil {
			i := slices.IndexFunc(items, func(item core.KeyToPath) bool { return item.Key == key })
			if i < 0 {
				continue
			}
			key = items[i].Path
		}
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, key), data, os.FileMode(*v.Secret.DefaultMode)))
	}
	return dir, err
}
