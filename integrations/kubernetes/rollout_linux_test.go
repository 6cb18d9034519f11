package kubernetes_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/buildinfo"
)

const rejectedUpgrade = "restarting lockd-2 would remove the quorum"

// drainAndUpgrade replaces every lockd pod and verifies that no request fails and that the active
// worker keeps its leadership.
func drainAndUpgrade(t *testing.T, c *cluster) {
	c.install("")
	c.monitorQuorum()
	// The worker uses long timeouts to tolerate a busy machine. Its own machine is never drained.
	c.addMachines(1)
	c.run(fmt.Sprintf(`sed -e 's/ --,/ --ttl=1m, --timeout=1m, --,/' \
		-e 's/^      containers:/      nodeName: %s-machine-3\n&/' packaging/kubernetes/worker.yaml |
		kubectl apply --warnings-as-errors -f -
		kubectl cordon %[1]s-machine-3`, c.namespace))
	first := c.waitEvents(1)[0]
	stop := c.startLoad()

	leader := c.waitHealthy().Leader
	before, machine := c.countTransfers(leader), c.object(leader).Spec.NodeName
	c.run("kubectl drain " + machine)
	transfers := c.countTransfers(leader) - before
	c.mustLockd(first.pod, "lease acquire while/drained")
	c.wantBlockedDrain(map[bool]string{true: "lockd-1", false: "lockd-0"}[leader == "lockd-0"])
	c.run("kubectl uncordon " + machine)
	c.waitRollout()

	c.upgrade("--set image.tag=next")
	c.waitRollout()
	check.OK(t, stop())
	// A leadership transfer can time out on a busy machine, so require only one to succeed.
	if transfers+c.countTransfers("") == 0 {
		t.Error("no pod transferred leadership during shutdown")
	}
	checkEqual(t, "number of worker events", len(c.waitEvents(1)), 1)

	c.run("kubectl delete pod " + first.pod)
	events := c.waitEvents(3)
	if next := events[2]; events[1] != (event{"stop", first.pod, first.token}) ||
		next.pod == first.pod || next.token <= first.token {
		t.Errorf("got events %v, want the first worker to stop and another to start with a higher token", events)
	}
}

// wantBlockedDrain verifies that the disruption budget rejects the eviction of a pod.
func (c *cluster) wantBlockedDrain(pod string) {
	c.t.Helper()
	c.run("kubectl wait --timeout=5m --for=jsonpath={.status.currentHealthy}=2 pdb/lockd")
	machine := c.object(pod).Spec.NodeName
	c.wantFailure("kubectl drain --timeout=15s "+machine, "would violate the pod's disruption budget")
	c.run("kubectl uncordon " + machine)
}

// upgradeWithDeadMachine returns a scenario in which an upgrade must not delete a healthy pod while
// the machine of another pod is dead.
func upgradeWithDeadMachine(dead string) func(*testing.T, *cluster) {
	return func(t *testing.T, c *cluster) {
		c.install("")
		c.excludeTerminating.Store(true)
		c.monitorQuorum()
		stop := c.startLoad()
		machine := c.killMachineOf(dead)
		c.waitTwoReady()
		c.upgrade("--set service.annotations.team=shop") // restarts no pod
		if dead == "lockd-2" {                           // the rollout starts with this pod and waits for its deletion
			c.upgrade("--set image.tag=next")
			c.waitPod(dead, "terminating", func(p *core.Pod) bool { return p.DeletionTimestamp != nil })
			c.mustLockd("lockd-1", "lease acquire while/dead")
		} else {
			c.wantFailure("helm upgrade lockd packaging/helm/lockd --set image.tag=next", rejectedUpgrade)
		}
		c.startMachine(machine)
		c.waitRollout()
		c.upgrade("--set image.tag=next")
		c.waitRollout()
		check.OK(t, stop())
	}
}

// drainAndRestartWithDeadMachine verifies that the plain manifests protect the quorum, and that a
// waiting pod does not block the removal of the cluster.
func drainAndRestartWithDeadMachine(_ *testing.T, c *cluster) {
	c.follow(c.procedure("Install with Kustomize"))
	c.waitRollout()
	stop := c.monitorQuorum()
	c.killMachineOf("lockd-0")
	c.wantBlockedDrain("lockd-1")
	c.run("kubectl rollout restart statefulset/lockd")
	c.waitDelayedShutdown("lockd-2")
	stop()
	c.run(`kubectl delete -k packaging/kubernetes
		kubectl wait --timeout=5m --for=delete pod/lockd-1 pod/lockd-2`)
}

// killMachineDuringRollout lets a machine fail after the first pod has been upgraded.
func killMachineDuringRollout(_ *testing.T, c *cluster) {
	c.install("")
	c.monitorQuorum()
	c.delayReadiness.Store(true)
	c.upgrade("--set image.tag=next")
	c.waitFirstImage("lockd:next")
	c.waitHealthy()
	machine := c.killMachineOf("lockd-0")
	c.delayReadiness.Store(false)
	c.waitDelayedShutdown("lockd-1")
	c.startMachine(machine)
	c.waitRollout()
}

// rollBackBadUpgrades verifies that a missing image and a crashing process affect only one pod,
// even if another pod is deleted, and that an upgrade or a rollback repairs that pod.
func rollBackBadUpgrades(t *testing.T, c *cluster) {
	c.install("")
	c.monitorQuorum()
	stop := c.startLoad()
	untouched := c.object("lockd-0").UID

	c.allowCrashes.Store(true)
	c.upgrade("--set settings.no_such_setting=1")
	c.waitLog("lockd-2", "no-such-setting")
	c.waitTwoReady()
	c.run("helm upgrade lockd packaging/helm/lockd --reset-values")
	c.waitRollout()
	c.allowCrashes.Store(false)

	c.upgrade("--set image.tag=missing")
	c.waitFirstImage("lockd:missing")
	c.run("kubectl delete --wait=false pod lockd-1")
	c.waitDelayedShutdown("lockd-1")
	deleted := c.object("lockd-1").UID
	c.run("helm rollback lockd")
	c.waitPod("lockd-1", "replaced", func(p *core.Pod) bool { return p.UID != deleted })
	c.waitRollout()
	checkEqual(t, "UID of lockd-0", c.object("lockd-0").UID, untouched)
	check.OK(t, stop())
}

// upgradeAsRestrictedUser verifies that the manual creation needs no permission for RBAC objects,
// and that only an upgrade of a degraded cluster needs to read pods.
func upgradeAsRestrictedUser(_ *testing.T, c *cluster) {
	user := c.addDeployer()
	c.wantFailure(helmInstall+user, "forbidden")
	c.generateSecrets()
	manual := c.procedure("Create the cluster manually")
	c.run(strings.Replace(manual[0], "helm ", "helm "+user, 1))
	c.wantNoCluster("no cluster was found: ")
	c.run(manual[1])
	c.waitRollout()
	c.wantFailure(manual[1], "already belongs to a cluster")
	c.monitorQuorum()
	c.upgrade(user + "--set image.repository=lockd,image.tag=missing")
	c.waitFirstImage("lockd:missing")
	c.waitTwoReady()
	revert := user + "--set image.tag=" + buildinfo.Number
	c.wantFailure("helm upgrade lockd packaging/helm/lockd "+revert, `cannot get resource "pods"`)
	c.upgrade(revert + ",allowDegradedUpgrade=true")
	c.waitRollout()
}

// upgradeFromRelease upgrades the chart and the image of the latest release, and rolls them back.
func upgradeFromRelease(t *testing.T, c *cluster) {
	old, latest := c.addLatestRelease()
	check.OK(t, os.WriteFile(filepath.Join(c.home, "values.yaml"), []byte(`
settings: {log_format: json}
env: [{name: OTEL_SERVICE_NAME, value: locks}]
podAnnotations: {example.org/team: platform}
`), 0o600))
	c.run("helm install lockd " + old + " --values values.yaml")
	c.waitRollout()
	c.monitorQuorum()
	c.createLease()

	for _, flag := range []string{"", "--reuse-values", "--reset-values"} {
		c.wantFailure("helm upgrade lockd packaging/helm/lockd "+flag, "add --set insecure=true")
	}

	// The pinned version allows the rollback below.
	upgrade := fmt.Sprint(strings.TrimSpace(c.procedure("Upgrade an open release")[0]),
		" --set settings.max_cluster_version=", latest.ClusterVersion)
	machine := c.killMachineOf("lockd-0")
	c.waitTwoReady()
	c.wantFailure(upgrade, rejectedUpgrade)
	c.startMachine(machine)
	c.waitRollout()
	stop := c.startLoad()
	c.run(upgrade)
	c.waitRollout()
	check.OK(t, stop())
	checkEqual(t, "image", c.object("lockd-0").Spec.Containers[0].Image, "lockd:"+buildinfo.Number)
	c.checkLease("lockd-0")

	c.run("helm rollback lockd")
	c.waitRollout()
	c.checkLease("lockd-0")
}

// keepDataDirectory verifies that an upgrade cannot drop settings.data_dir, and that a restore uses
// that directory.
func keepDataDirectory(_ *testing.T, c *cluster) {
	c.install("--set settings.data_dir=/var/lib/lockd/other")
	c.createLease()
	c.wantFailure("helm upgrade lockd packaging/helm/lockd --set image.tag=next", "/var/lib/lockd/other")
	c.upgrade(onlyManualBackups)
	c.waitRollout()
	before := c.clusterID()
	c.backUp("first")
	c.upgrade("--set restore.snapshot=latest,restore.id=1")
	c.completeRestore()
	c.checkRestored(before)
}

// restartAllMachines verifies that the pods find each other by name after a total outage. A pod
// without its peers must be live but not ready.
func restartAllMachines(t *testing.T, c *cluster) {
	c.install("")
	c.createLease()
	var machines []string
	for _, name := range c.podNames() {
		machines = append(machines, c.killMachineOf(name))
	}
	c.startMachine(machines[2])
	p := c.process("lockd-2")
	probes := p.Spec.Containers[0]
	waitFor(t, func() error {
		return errors.Join(c.probe(t.Context(), p, probes.StartupProbe), c.probe(t.Context(), p, probes.LivenessProbe))
	})
	if c.probe(t.Context(), p, probes.ReadinessProbe) == nil {
		t.Error("pod is ready without a quorum")
	}
	c.startMachine(machines[1])
	c.waitTwoReady() // the lowest ordinal is not required
	c.checkLease("lockd-2")
	c.startMachine(machines[0])
	c.waitRollout()
	address := "lockd-0.lockd." + c.namespace + ".svc"
	for port, wantOpen := range map[string]bool{":7400": true, ":7403": false} {
		conn, err := c.dial(t.Context(), address+port)
		if checkEqual(t, "port "+port+" is reachable from other pods", err == nil, wantOpen); err == nil {
			_ = conn.Close()
		}
	}
}
