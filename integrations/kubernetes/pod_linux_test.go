package kubernetes_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	authentication "k8s.io/api/authentication/v1"
	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/netlab"
)

// assignedUser is the user of a pod that specifies none. OpenShift assigns such IDs, with group 0.
const assignedUser = 1000680000

// pod is a pod on a running machine. Only its init containers and its first container are run.
type pod struct {
	*core.Pod               // as first observed
	terminate chan struct{} // closed when the pod is deleted
	done      chan struct{} // closed when runPod has returned

	host        int
	container   container
	args        []string
	initialized bool // the init containers have succeeded
	finished    bool // the container has exited and is not restarted
}

// runPod runs a pod until it is deleted, or until ctx is done because its machine has died.
func (k *kubelet) runPod(ctx context.Context, p *pod) {
	defer close(p.done)
	for backoff := time.Duration(0); ; backoff += 2 * time.Second {
		select {
		case <-ctx.Done():
		case <-p.terminate:
		case <-time.After(backoff):
			if p.DeletionTimestamp == nil && !p.finished && k.images[p.Spec.Containers[0].Image] != "" {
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
	if err := k.runInitContainers(ctx, p); err != nil || !p.initialized {
		return err
	}
	if p.Spec.RestartPolicy == core.RestartPolicyNever {
		p.finished = true
		phase := core.PodSucceeded
		if k.runToCompletion(ctx, p, p.container, p.args) != nil {
			phase = core.PodFailed
		}
		k.callForPod(http.MethodPatch, p, "/status", `{"metadata": {"uid": %q}, "status": {"phase": %q}}`, p.UID, phase)
		return nil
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

// runInitContainers runs the init containers in order, and sets p.initialized if all succeed.
func (k *kubelet) runInitContainers(ctx context.Context, p *pod) error {
	if p.initialized {
		return nil
	}
	for _, spec := range p.Spec.InitContainers {
		c, args, err := k.newContainer(ctx, p, spec)
		if err != nil {
			return err
		}
		k.setPhase(p, core.PodPending, false)
		if err := k.runToCompletion(ctx, p, c, args); err != nil {
			if k.allowCrashes.Load() || p.isDeleted() {
				return nil
			}
			return fmt.Errorf("init container of %s: %w", p.Name, err)
		}
	}
	p.initialized = !p.isDeleted()
	return nil
}

func (p *pod) isDeleted() bool {
	select {
	case <-p.terminate:
		return true
	default:
		return false
	}
}

// runToCompletion runs a process until it exits. It sends SIGTERM if the pod is deleted.
func (k *kubelet) runToCompletion(ctx context.Context, p *pod, c container, args []string) error {
	cmd := c.command(ctx, args...)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := k.lab.RunIn(p.host, cmd.Start); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() {
		k.copyLog(p.Name, stderr)
		exited <- cmd.Wait()
	}()
	// A process with ID 1 ignores a signal until it has installed a handler, so repeat the signal.
	for {
		select {
		case err := <-exited:
			return err
		case <-time.After(time.Second):
			if p.isDeleted() {
				_ = cmd.Process.Signal(syscall.SIGTERM) // fails only after an exit
			}
		}
	}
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

// probe runs an exec or HTTP probe. A nil probe succeeds.
func (k *kubelet) probe(ctx context.Context, p *pod, probe *core.Probe) error {
	if probe == nil {
		return nil
	}
	if get := probe.HTTPGet; get != nil {
		url := fmt.Sprintf("http://%s:%d%s", k.lab.Addr(p.host), get.Port.IntValue(), get.Path)
		response, err := newHTTPClient(k.lab.Dial(0), nil).Get(url)
		if err != nil {
			return err
		}
		_ = response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s", url, response.Status)
		}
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
func (k *kubelet) setStatus(p *pod, ready bool) { k.setPhase(p, core.PodRunning, ready) }

func (k *kubelet) setPhase(p *pod, phase core.PodPhase, ready bool) {
	status := map[bool]core.ConditionStatus{true: core.ConditionTrue, false: core.ConditionFalse}[ready]
	k.callForPod(http.MethodPatch, p, "/status", `{"metadata": {"uid": %q}, "status": {
		"phase": %q, "podIP": "%s", "podIPs": [{"$patch": "replace"}, {"ip": "%[3]s"}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		p.UID, phase, k.lab.Addr(p.host), status, time.Now().Format(time.RFC3339))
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
func (k *kubelet) createSandbox(ctx context.Context, p *pod) (err error) {
	host := int(k.hostsUsed.Add(1))
	if host >= numHosts {
		return fmt.Errorf("start %s: all %d addresses have been used", p.Name, numHosts)
	}
	p.host = host
	p.container, p.args, err = k.newContainer(ctx, p, p.Spec.Containers[0])
	return err
}

// newContainer creates the file systems of one of a pod's containers, and returns its command line.
func (k *kubelet) newContainer(ctx context.Context, p *pod, spec core.Container) (
	c container, args []string, err error,
) {
	image, security := k.images[spec.Image], p.Spec.SecurityContext
	c = container{
		Root:   filepath.Join(k.dir, fmt.Sprint("root-", p.host)),
		Mounts: map[string]string{"/usr/bin": image, "/app": image},
		User:   idOr(security.RunAsUser, assignedUser),
		Group:  idOr(security.RunAsGroup, 0),
		Groups: []int{idOr(security.FSGroup, 0)},
		Env: []string{
			"PATH=/usr/bin", "LOCKD_DATA_DIR=/var/lib/lockd",
			"KUBERNETES_SERVICE_HOST=" + apiHost, "KUBERNETES_SERVICE_PORT=443",
		},
	}
	c.Env, args = k.expandCommand(p, spec, c.Env)
	resolver := fmt.Sprintf("nameserver %s\nsearch %s.svc.%s svc.%[3]s %[3]s\noptions ndots:5\n",
		k.lab.Addr(0), k.namespace, domain)
	for path, text := range map[string]string{"/etc/resolv.conf": resolver, os.DevNull: ""} {
		path = c.Root + path
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644))
	}
	for _, m := range spec.VolumeMounts {
		v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v core.Volume) bool { return v.Name == m.Name })]
		dir, volumeErr := k.createVolume(ctx, p, c, v)
		c.Mounts[m.MountPath], err = dir, errors.Join(err, volumeErr)
	}
	return c, args, err
}

func idOr(id *int64, fallback int) int {
	if id == nil {
		return fallback
	}
	return int(*id)
}

// fields returns the values of the downward API.
func (k *kubelet) fields(p *pod) map[string]string {
	return map[string]string{
		"metadata.name":      p.Name,
		"metadata.namespace": p.Namespace,
		"status.podIP":       k.lab.Addr(p.host).String(),
	}
}

// expandCommand returns a container's environment and arguments, with $(NAME) references expanded.
func (k *kubelet) expandCommand(p *pod, c core.Container, imageEnv []string) (env, args []string) {
	env = imageEnv
	references := []string{"$$", "$"}
	for _, v := range c.Env { // a variable can reference only earlier variables
		value := strings.NewReplacer(references...).Replace(v.Value)
		if v.ValueFrom != nil {
			value = k.fields(p)[v.ValueFrom.FieldRef.FieldPath]
		}
		references = append(references, "$("+v.Name+")", value)
		// Prepend, because the first occurrence of a name takes precedence.
		env = slices.Insert(env, 0, v.Name+"="+value)
	}
	if c.Command == nil {
		c.Command = []string{"lockd"} // the image's entry point
	}
	for _, arg := range slices.Concat(c.Command, c.Args) {
		args = append(args, strings.NewReplacer(references...).Replace(arg))
	}
	return env, args
}

// createVolume returns the directory that backs v. It is owned by root and the pod's fsGroup.
// Volumes other than claims, Secrets and projections are empty.
func (k *kubelet) createVolume(ctx context.Context, p *pod, c container, v core.Volume) (dir string, err error) {
	dir = c.Root + "-" + v.Name
	var claim core.PersistentVolumeClaim
	var projected map[string]string
	switch {
	case v.PersistentVolumeClaim != nil:
		err = k.cp.call(ctx, http.MethodGet, k.path("persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName),
			nil, &claim)
		dir = filepath.Join(k.dir, "volume-"+claim.Spec.VolumeName)
	case v.Secret != nil:
		if _, err := os.Stat(dir); err == nil { // another container of the pod has mounted it
			return dir, nil
		}
	case v.Projected != nil:
		projected, err = k.project(ctx, p, v.Projected)
	}
	err = errors.Join(err, os.MkdirAll(dir, 0o700), os.Chown(dir, 0, c.Groups[0]),
		os.Chmod(dir, 0o775|os.ModeSetgid))
	for name, text := range projected {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o640))
	}
	if v.Secret == nil || err != nil {
		return dir, err
	}
	err = k.writeSecret(ctx, dir, v.Secret)
	if isNotFound(err) && v.Secret.Optional != nil && *v.Secret.Optional {
		k.wg.Go(func() { k.writeSecretLater(ctx, dir, v.Secret) })
		return dir, nil
	}
	return dir, err
}

// writeSecretLater fills the volume of an optional Secret when that Secret has been created.
func (k *kubelet) writeSecretLater(ctx context.Context, dir string, source *core.SecretVolumeSource) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(2 * time.Second):
		}
		if err := k.writeSecret(ctx, dir, source); !isNotFound(err) && ctx.Err() == nil {
			k.report(err)
			return
		}
	}
}

// writeSecret writes the files of a Secret. A real kubelet does that atomically. Here, access.yaml
// is last, because a pod starts when it has that file.
func (k *kubelet) writeSecret(ctx context.Context, dir string, source *core.SecretVolumeSource) error {
	var secret core.Secret
	err := k.cp.call(ctx, http.MethodGet, k.path("secrets/"+source.SecretName), nil, &secret)
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(secret.Data))) {
		name := key
		if items := source.Items; items != nil {
			i := slices.IndexFunc(items, func(item core.KeyToPath) bool { return item.Key == key })
			if i < 0 {
				continue
			}
			name = items[i].Path
		}
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.WriteFile(path, secret.Data[key], os.FileMode(*source.DefaultMode)))
	}
	return err
}

// project returns the files of a projected volume.
func (k *kubelet) project(ctx context.Context, p *pod, v *core.ProjectedVolumeSource) (map[string]string, error) {
	files := map[string]string{}
	var err error
	for _, source := range v.Sources {
		switch {
		case source.ServiceAccountToken != nil:
			var request authentication.TokenRequest
			err = errors.Join(err, k.cp.call(ctx, http.MethodPost,
				k.path("serviceaccounts/"+p.Spec.ServiceAccountName+"/token"), []byte("{}"), &request))
			files[source.ServiceAccountToken.Path] = request.Status.Token
		case source.ConfigMap != nil:
			var m core.ConfigMap
			err = errors.Join(err, k.cp.call(ctx, http.MethodGet, k.path("configmaps/"+source.ConfigMap.Name), nil, &m))
			for _, item := range source.ConfigMap.Items {
				files[item.Path] = m.Data[item.Key]
			}
		case source.DownwardAPI != nil:
			for _, item := range source.DownwardAPI.Items {
				files[item.Path] = k.fields(p)[item.FieldRef.FieldPath]
			}
		}
	}
	return files, err
}
