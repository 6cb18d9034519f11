//go:build unix

package leases

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// command returns a Kubernetes program that has no configuration other than e's kubeconfig.
func (e *endpoint) command(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := check.Command(t, program, append([]string{"--kubeconfig", e.kubeconfig}, args...)...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir, "PATH=" + os.Getenv("PATH")}
	return cmd
}

// A process is a program that runs until the test ends.
type process struct {
	cmd *exec.Cmd
	log string
}

// startControllerManager starts a kube-controller-manager that runs no controllers.
func startControllerManager(t *testing.T, via *endpoint) *process {
	t.Helper()
	cmd := via.command(t, "kube-controller-manager", "--secure-port=0", "--controllers=-ttl-controller", "-v=4",
		"--leader-elect-resource-namespace="+namespace, "--leader-elect-lease-duration=8s",
		"--leader-elect-renew-deadline=6s", "--leader-elect-retry-period=500ms")
	return startProcess(t, cmd)
}

func startProcess(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{cmd, filepath.Join(cmd.Dir, "log")}
	log, err := os.Create(p.log)
	check.OK(t, err)
	cmd.Stdout, cmd.Stderr = log, log
	check.OK(t, cmd.Start())
	check.OK(t, log.Close())
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test kills the process
		if t.Failed() {
			t.Logf("log of %v:\n%s", cmd, check.Read(t, p.log))
		}
	})
	return p
}

func (p *process) hasLogged(t *testing.T, text string) bool {
	return strings.Contains(strings.ToLower(check.Read(t, p.log)), text)
}

func (p *process) waitForLog(t *testing.T, text string) {
	t.Helper()
	gatewaytest.WaitUntil(t, "the log message "+text, func() bool { return p.hasLogged(t, text) })
}

func testControllerManagersFailOver(t *testing.T, c *gatewaytest.Cluster) {
	const name, elected = "kube-controller-manager", "successfully acquired lease"
	first := connect(t, c, c.StartGateway(t), "team", "")
	second := connect(t, c, c.StartGateway(t), "team", "")
	leader := startControllerManager(t, first)
	leader.waitForLog(t, elected)
	standby := startControllerManager(t, second)
	standby.waitForLog(t, "has not yet expired")
	token := second.waitForRenewals(t, name, 4)
	holder := *second.get(t, name).Spec.HolderIdentity
	if standby.hasLogged(t, elected) {
		t.Fatal("both processes were elected")
	}

	check.OK(t, leader.cmd.Process.Kill())
	standby.waitForLog(t, elected)
	next := first.waitForRenewals(t, name, 4)
	if nextHolder := *first.get(t, name).Spec.HolderIdentity; next <= token || nextHolder == holder {
		t.Errorf("%s with token %d succeeded %s with token %d", nextHolder, next, holder, token)
	}
}

func testKubectl(t *testing.T, c *gatewaytest.Cluster) {
	g := c.StartGateway(t)
	team := connect(t, c, g, "team", "")
	l, err := team.leases.Create(t.Context(), newLease("shown", "worker-1"), metav1.CreateOptions{})
	check.OK(t, err)
	token := l.Annotations[tokenAnnotation]
	manifest := filepath.Join(t.TempDir(), "lease.yaml")
	check.OK(t, os.WriteFile(manifest, []byte("apiVersion: coordination.k8s.io/v1\nkind: Lease\n"+
		"metadata: {name: applied}\nspec: {holderIdentity: a, leaseDurationSeconds: 600}\n"), 0o600))
	const release = `patch lease applied -p {"spec":{"holderIdentity":null}}`
	for _, tt := range []struct {
		via        *endpoint
		args, want string
	}{
		{team, "get lease shown", `^NAME +HOLDER +AGE +TOKEN\nshown +worker-1 +\w+ +` + token + `\n$`},
		{team, `get lease shown -o jsonpath={.metadata.annotations.lockd\.dev/fencing-token}`, `^` + token + `$`},
		{team, "get lease missing", `\(NotFound\): leases.coordination.k8s.io "missing" not found\n$`},
		{team, "apply --server-side --validate=false -f " + manifest, `serverside-applied\n$`},
		{team, "apply --validate=false -f " + manifest, `configured\n$`},
		{team, "label lease applied a=b", `labeled\n$`},
		{team, release, `\(Conflict\).*fieldManager`},
		{team, release + " --field-manager=a", `patched\n$`},
		{team, "get lease applied", `NotFound`},
		{team, "get leases", `does not support list`},
		{team, "version", `Server Version: v1\.\d+\.0\+lockd`},
		{connect(t, c, g, "", ""), "get lease shown", `You must be logged in to the server`},
	} {
		out, err := tt.via.command(t, "kubectl", strings.Fields(tt.args)...).CombinedOutput()
		if !regexp.MustCompile(tt.want).Match(out) {
			t.Errorf("kubectl %s: got %q (%v), want %q", tt.args, out, err, tt.want)
		}
	}
}
