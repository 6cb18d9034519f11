package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/lockd"
)

const (
	helmInstall   = "helm install lockd packaging/helm/lockd "
	helmUninstall = "helm uninstall lockd\n" + waitForNoPods
	waitForNoPods = "kubectl wait --for=delete pod --all --timeout=5m\n"
	deletePods    = "kubectl delete pod --all\n"
	deleteVolumes = "kubectl delete pvc --selector app.kubernetes.io/name=lockd\n"
	// loseVolumes stops the pods first, because a pod that is recreated too early blocks its claim.
	loseVolumes = "kubectl scale statefulset/lockd --replicas=0\n" + waitForNoPods + deleteVolumes

	earlierCluster = "lockd-created records an earlier cluster"
)

// waitRecord waits until the state in the record of the creation starts with prefix.
func (c *cluster) waitRecord(prefix string) {
	c.t.Helper()
	waitFor(c.t, func() error {
		var record core.ConfigMap
		err := c.cp.call(c.t.Context(), http.MethodGet, c.path("configmaps/"+c.name+"-created"), nil, &record)
		if err == nil && !strings.HasPrefix(record.Data["state"], prefix) {
			err = fmt.Errorf("got record %v, want state %q", record.Data, prefix)
		}
		return err
	})
}

// wantNoCluster waits until every pod gives a reason for creating no cluster.
func (c *cluster) wantNoCluster(reason string) {
	c.t.Helper()
	for _, name := range c.podNames() {
		waitFor(c.t, func() error {
			var status lockd.NodeStatus
			out, err := c.runLockd(name, "cluster status -o json") // fails without a cluster
			_ = json.Unmarshal([]byte(out), &status)
			if status.Cluster != "" {
				c.t.Fatalf("%s has a cluster: %s", name, out)
			}
			if !strings.Contains(fmt.Sprint(out, err), reason) {
				return fmt.Errorf("%s does not report %q: %s, %w", name, reason, out, err)
			}
			return nil
		})
	}
}

// installAndReinstall verifies that only the first installation creates a cluster, unless the
// operator asks for another. The pods keep the pull secrets of the default service account.
func installAndReinstall(t *testing.T, c *cluster) {
	c.addMachines(3) // each volume is used only once
	c.run(`kubectl patch serviceaccount default -p '{"imagePullSecrets": [{"name": "pull"}]}'`)
	c.follow(c.procedure("Install with Helm"))
	checkEqual(t, "pull secrets", c.object("lockd-0").Spec.ImagePullSecrets,
		[]core.LocalObjectReference{{Name: "pull"}})
	accountSecrets, err := c.try("kubectl get serviceaccount lockd-bootstrap -o 'jsonpath={.imagePullSecrets}'")
	check.OK(t, err)
	checkEqual(t, "pull secrets of the chart's account, which OpenShift manages", accountSecrets, "")
	c.createLease()
	first := c.clusterID()
	c.run("kubectl exec lockd-1 -- lockd cluster init")
	c.mustLockd("lockd-0", "cluster init --endpoints=127.0.0.1:7400")
	c.waitRecord("created")
	c.checkRecordPermissions()

	c.run(helmUninstall + helmInstall + "--wait")
	checkEqual(t, "cluster after a reinstallation with the volumes", c.clusterID(), first)

	c.run(loseVolumes + "kubectl scale statefulset/lockd --replicas=3")
	c.wantNoCluster(earlierCluster)
	c.run(helmUninstall + deleteVolumes + helmInstall)
	c.wantNoCluster(earlierCluster)

	afresh := c.procedure("Start afresh")
	c.run(afresh[0])
	c.waitRollout()
	c.run(afresh[1] + helmInstall + "--wait")
	c.mustLockd("lockd-0", "lease acquire kept --try")
}

// checkRecordPermissions verifies that the token of the pods allows nothing but keeping the record
// and the generated Secrets.
func (c *cluster) checkRecordPermissions() {
	c.t.Helper()
	as := "kubectl --as=system:serviceaccount:" + c.namespace + ":"
	for _, command := range []string{
		"lockd-bootstrap delete configmap lockd-created",
		"lockd-bootstrap create configmap other",
		"lockd-bootstrap get configmaps",
		"lockd-bootstrap get secrets",
		"lockd-bootstrap get secret sh.helm.release.v1.lockd.v1",
		"lockd-bootstrap create secret generic other",
		"lockd-bootstrap delete secret lockd-client",
		"default get secret lockd-generated",
		"lockd-bootstrap annotate configmap lockd-bootstrap a=b",
		"lockd-bootstrap annotate statefulset lockd a=b",
		"default get configmap lockd-created",
	} {
		c.wantFailure(as+command, "forbidden")
	}
	c.wantFailure(as+`lockd-bootstrap patch configmap lockd-created -p '{"data": {"state": "claimed by 1"}}'`,
		"immutable")
}

// syncManifests applies the rendered chart like a GitOps tool, which always renders an install.
func syncManifests(t *testing.T, c *cluster) {
	const render = "helm template lockd packaging/helm/lockd | "
	const sync = render + "kubectl apply --prune --all -f -\n"
	c.run(sync + sync)
	c.waitRollout()
	c.waitRecord("created")
	before, secrets := c.clusterID(), c.secret("lockd-generated")
	c.run(sync + render + "kubectl diff -f -")
	checkEqual(t, "Secret after a sync", c.secret("lockd-generated"), secrets)
	checkEqual(t, "cluster after a sync", c.clusterID(), before)
	checkEqual(t, "type of the stored claim template", c.statefulSet().Spec.VolumeClaimTemplates[0].TypeMeta,
		load(t, "lockd.yaml").statefulSet.Spec.VolumeClaimTemplates[0].TypeMeta)

	c.run(loseVolumes + sync)
	c.wantNoCluster(earlierCluster)
	c.run(render + "kubectl delete -f -\n" + waitForNoPods + deleteVolumes + sync)
	c.wantNoCluster(earlierCluster)

	c.run(render + "kubectl delete -f -\n" + waitForNoPods +
		helmInstall + "--wait --set settings.bootstrap_expect=3") // overrides the record
}

// addDeployer creates a user with only the permissions that the chart needs without createCluster,
// and returns the flag that selects this user.
func (c *cluster) addDeployer() string {
	c.run(`kubectl create role deployer --verb='*' \
			--resource=secrets,services,statefulsets,poddisruptionbudgets,networkpolicies
		kubectl create rolebinding deployer --role=deployer --user=deployer`)
	return "--kube-as-user=deployer "
}

// upgradeFromManualCreation verifies that an installation whose pods keep no record needs no new
// permissions, and that its upgrade prevents a second creation.
func upgradeFromManualCreation(t *testing.T, c *cluster) {
	c.addMachines(3)
	user := c.addDeployer()
	c.generateSecrets()
	c.run(helmInstall + user + "--set createCluster=false")
	c.initCluster()
	c.createLease()
	for _, prepare := range []string{"", "kubectl delete statefulset/lockd --cascade=orphan\n", ""} {
		c.run(prepare + "helm upgrade lockd packaging/helm/lockd --reset-values " + user)
		c.waitRollout()
	}
	c.checkLease("lockd-0")
	checkEqual(t, "service account", c.object("lockd-0").Spec.ServiceAccountName, "default")
	c.run(helmUninstall + deleteVolumes + helmInstall + user)
	c.wantNoCluster("no cluster was found: ")

	c.run(c.procedure("Start afresh")[1] + helmInstall + "--wait")
}

// upgradeWithoutVolumes applies the manifests to an installation that has neither volumes nor a
// record.
func upgradeWithoutVolumes(_ *testing.T, c *cluster) {
	c.generateSecrets()
	c.run("helm template lockd packaging/helm/lockd --set createCluster=false | kubectl apply -f -")
	c.initCluster()
	const apply = "kubectl apply -k packaging/kubernetes\n"
	c.run(loseVolumes + apply)
	c.wantNoCluster(earlierCluster)
	c.run("kubectl delete -k packaging/kubernetes\n" + waitForNoPods + apply)
	c.wantNoCluster(earlierCluster)
}

// initDuringCreation runs "cluster init" in every pod while they create the cluster. The pods have
// TLS, access rules and an existing service account.
func initDuringCreation(t *testing.T, c *cluster) {
	c.flags = []string{"--credential-file=/etc/lockd/access/admin.credential"}
	c.createSecrets()
	c.apiFault.Store(apiLosesWriteResponses)
	c.run("kubectl create serviceaccount own\n" + helmInstall +
		"--set " + ownSecrets + ",serviceAccount.name=own")
	c.waitRecord("claimed by")
	c.apiFault.Store(apiIsHealthy)
	var wg sync.WaitGroup
	for _, name := range c.podNames() {
		wg.Go(func() {
			if _, err := c.runLockd(name, "cluster init"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	c.waitRollout()
	c.waitRecord("created")
	checkEqual(t, "service account", c.object("lockd-0").Spec.ServiceAccountName, "own")
}

// crashDuringCreation stops all machines between the claim and the creation. The pods have TLS and
// access rules, and no operator's credential is used.
func crashDuringCreation(_ *testing.T, c *cluster) {
	c.flags = []string{"--credential-file=/etc/lockd/access/admin.credential"}
	c.createSecrets()
	c.apiFault.Store(apiLosesWriteResponses)
	c.run(helmInstall + "--set " + ownSecrets + ",openshift=true")
	c.waitRecord("claimed by")
	var machines []string
	for _, name := range c.podNames() {
		machines = append(machines, c.killMachineOf(name))
	}
	c.apiFault.Store(apiIsHealthy)
	for _, machine := range machines {
		c.startMachine(machine)
	}
	c.waitRollout()
	c.waitRecord("created")
}

// loseVolumeDuringCreation replaces the volume of a single pod after its claim.
func loseVolumeDuringCreation(_ *testing.T, c *cluster) {
	c.apiFault.Store(apiLosesWriteResponses)
	c.run(helmInstall + "--set replicas=1")
	c.waitRecord("claimed by")
	c.run(loseVolumes)
	c.apiFault.Store(apiIsHealthy)
	c.run("kubectl scale statefulset/lockd --replicas=1")
	c.wantNoCluster("claimed with another volume")
	c.run("kubectl delete configmap lockd-created")
	c.waitRollout()
}

// initWithoutAPI verifies that pods that cannot reach the API server create a cluster only on
// request, and record it later.
func initWithoutAPI(_ *testing.T, c *cluster) {
	c.apiFault.Store(apiIsDown)
	c.generateSecrets()
	c.run(helmInstall)
	c.wantNoCluster("from the Kubernetes API")
	c.initCluster()
	c.apiFault.Store(apiIsHealthy)
	c.waitRecord("created")
}

// correctFirstInstallation verifies that an installation whose pods never ran can still create its
// cluster after an upgrade.
func correctFirstInstallation(_ *testing.T, c *cluster) {
	c.run(helmInstall + "--set image.tag=missing")
	c.waitFirstImage("lockd:missing")
	c.upgrade("--set image.tag=next")
	c.waitFirstImage("lockd:next")
	c.run(deletePods)
	c.waitRollout()
}

// preventCreation follows the manual to install the manifests in place of a lost namespace.
func preventCreation(_ *testing.T, c *cluster) {
	c.follow(c.procedure("Replace a lost namespace"))
	c.follow(c.procedure("Install with Kustomize"))
	c.wantNoCluster(earlierCluster)
	c.initCluster()
	c.waitRecord("created")
}
