package kubernetes_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// replaceVolume verifies that a pod that loses its volume catches up and becomes a voter
// automatically. The cluster uses all of the chart's Secrets, and an assigned user ID.
func replaceVolume(t *testing.T, c *cluster) {
	c.name, c.flags = "prod-lockd", []string{"--credential-file=/etc/lockd/access/admin.credential"}
	c.createSecrets()
	c.run(`helm install prod packaging/helm/lockd --set-json 'allow.http=[{"podSelector":{}}]' \
		--set secrets.tls=tls,secrets.gossip=gossip,secrets.access=access,replaceAfter=10,openshift=true`)
	c.initCluster()
	c.monitorQuorum()
	c.createLease()
	lost := c.memberID("prod-lockd-0")
	c.run("kubectl delete pvc/data-prod-lockd-0 pod/prod-lockd-0")
	c.waitHealthy(lost)
	c.run("kubectl cordon " + c.object("prod-lockd-1").Spec.NodeName + "\nkubectl delete pod prod-lockd-1")
	c.checkLease("prod-lockd-0") // the quorum now depends on the new member

	c.flags = nil
	if _, err := c.runLockd("prod-lockd-0", "show kept"); !strings.Contains(fmt.Sprint(err), "anonymous") {
		t.Errorf("request without a credential: got %v, want an error for the anonymous identity", err)
	}
}

func (c *cluster) memberID(name string) string {
	servers := c.waitHealthy().Servers
	return servers[slices.IndexFunc(servers, func(s nodetypes.ServerHealth) bool { return s.Name == name })].ID
}

const adminCredential = "testtesttesttesttesttesttesttest"

func (c *cluster) createSecrets() {
	c.run(fmt.Sprintf(`
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=lockd \
			-addext 'subjectAltName=DNS:*.%s.%s.svc,DNS:node.%[1]s.%[2]s.lockd' \
			-addext extendedKeyUsage=serverAuth,clientAuth -keyout tls.key -out tls.crt
		kubectl create secret generic tls --from-file=tls.key,tls.crt,ca.crt=tls.crt
		kubectl create secret generic gossip --from-literal=gossip.key=%s
		echo 'identities: {admin: {credentials: ["sha256:%x"], may: [{hold: "", admin: true}]}}' > access.yaml
		kubectl create secret generic access --from-file=access.yaml --from-literal=admin.credential=%s`,
		c.name, c.namespace, strings.Repeat("key0", 8), sha256.Sum256([]byte(adminCredential)), adminCredential))
}

// replaceMachine follows the manual to replace a dead machine for which an upgrade is waiting. The
// release repeats variables of the chart.
func replaceMachine(t *testing.T, c *cluster) {
	c.install(`--set-json 'env=[{"name": "LOCKD_REPLACE_AFTER", "value": "10s"},
		{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]'`)
	c.monitorQuorum()
	stop := c.startLoad()
	lost := c.memberID("lockd-1")
	c.killMachineOf("lockd-1")
	c.waitTwoReady()
	c.upgrade("--set image.tag=next,allowDegradedUpgrade=true")
	c.waitDelayedShutdown("lockd-2")
	c.addMachines(1)
	c.follow(c.procedure("Replace a dead machine"))
	c.waitRollout()
	c.waitHealthy(lost)
	check.OK(t, stop())
}

// recoverFromOneVolume follows the manual after two machines have died.
func recoverFromOneVolume(_ *testing.T, c *cluster) {
	c.install("")
	c.createLease()
	c.checkLease("lockd-0") // the survivor has the entry
	c.killMachineOf("lockd-1")
	c.killMachineOf("lockd-2")
	c.addMachines(2)
	c.follow(c.procedure("Recover from one volume"))
	c.waitRollout()
	c.checkLease("lockd-2")
}

// resize follows the manual to scale to five pods and back.
func resize(t *testing.T, c *cluster) {
	c.install("")
	c.monitorQuorum()
	stop := c.startLoad()
	c.addMachines(2)
	for i, block := range c.procedure("Change the size") {
		if i == 1 {
			c.wantFailure("helm upgrade lockd packaging/helm/lockd --reuse-values --set replicas=3",
				"lockd-3, which is still a member")
		}
		c.run(block)
		checkEqual(t, "number of voters", c.waitRollout().Healthy, []int{5, 3}[i])
	}
	check.OK(t, stop())
}

// growVolumes follows the manual to request larger volumes, which must not restart any pod. It also
// verifies that the API server accepts every value of the chart.
func growVolumes(t *testing.T, c *cluster) {
	c.follow(c.procedure("Install with Helm"))
	c.initCluster()
	c.monitorQuorum()
	before := c.object("lockd-2").UID
	c.follow(c.procedure("Grow the volumes"))
	c.waitRollout()
	checkEqual(t, "UID of lockd-2", c.object("lockd-2").UID, before)
	sizes, err := c.try("kubectl get pvc -o 'jsonpath={..spec.resources.requests.storage}'")
	check.OK(t, err)
	checkEqual(t, "requested sizes", sizes, "20Gi 20Gi 20Gi")
	checkEqual(t, "size of new volumes",
		c.statefulSet().Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String(), "20Gi")
	c.waitPod("lockd-2", "adopted", func(p *core.Pod) bool { return len(p.OwnerReferences) == 1 })

	c.run(`helm template all packaging/helm/lockd \
		--values packaging/../integrations/kubernetes/testdata/everything.yaml \
		--values packaging/../integrations/kubernetes/testdata/backup.yaml |
		kubectl apply --server-side --dry-run=server --warnings-as-errors -f -`)
}

// deleteNamespace verifies that the pods of a healthy cluster exit when their namespace is deleted.
// It does not wait for the namespace, which the controller checks again only after five minutes.
func deleteNamespace(_ *testing.T, c *cluster) {
	c.install("")
	c.run("kubectl delete --wait=false namespace " + c.namespace + `
		kubectl wait --timeout=5m --for=delete pod/lockd-0 pod/lockd-1 pod/lockd-2`)
}

// stopWhileWaiting follows the manual to stop a cluster whose pods wait for a pod that will never
// start.
func stopWhileWaiting(t *testing.T, c *cluster) {
	c.install("")
	c.upgrade("--set image.tag=missing")
	c.waitFirstImage("lockd:missing")
	c.run("kubectl delete --wait=false pod lockd-1")
	c.waitDelayedShutdown("lockd-1")
	// Deletions within 10 s of each other would stop the cluster, so wait for the repeated warning.
	waitFor(t, func() error {
		if strings.Count(check.Read(t, c.stderr.Name()), "delaying shutdown") < 2 {
			return errors.New("lockd-1 has not repeated its warning")
		}
		return nil
	})
	c.run("kubectl scale statefulset/lockd --replicas=0")
	c.waitDelayedShutdown("lockd-0")
	c.follow(c.procedure("Stop waiting pods"))
}
