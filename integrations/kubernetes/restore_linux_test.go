package kubernetes_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/lockd"
)

// onlyManualBackups suspends the schedule, so that the scenario decides when a backup is taken.
const onlyManualBackups = "--set 'backup.enabled=true,backup.schedule=0 0 30 2 *'"

// backUpAndRestore restores a backup of the CronJob into a running cluster, and rolls the
// release back.
func backUpAndRestore(t *testing.T, c *cluster) {
	c.install(onlyManualBackups + " --set backup.keep=2")
	c.backUp("first")
	c.mustLockd("lockd-0", "lease acquire other")
	c.backUp("second")
	c.createLease()
	c.backUp("third")
	snapshots := c.findOnVolumes("*.snap")
	checkEqual(t, "number of snapshots", len(snapshots), 2)
	before := c.clusterID()

	// Neither a corrupt file nor a restore that is waiting for old pods affects the cluster.
	stop := c.monitorQuorum()
	c.allowCrashes.Store(true)
	check.OK(t, os.WriteFile(filepath.Join(filepath.Dir(snapshots[0]), "corrupt.snap"), []byte("corrupt"), 0o644))
	c.upgrade("--set restore.snapshot=corrupt.snap,restore.id=1")
	c.waitLog("lockd-2", "corrupt.snap")
	c.waitTwoReady()
	c.upgrade("--set restore.snapshot=latest")
	c.waitLog("lockd-2", "waiting for lockd-1, lockd-0 to be restarted")
	c.allowCrashes.Store(false)
	c.mustLockd("lockd-0", "lease acquire after/backup --ttl 1h")
	c.run("helm rollback lockd 1")
	c.waitRollout()
	checkEqual(t, "cluster after a canceled restore", c.clusterID(), before)
	stop()

	c.restoreBackup()
	restored := c.checkRestored(before)
	checkEqual(t, "number of old data directories",
		len(c.findOnVolumes("data/before-*/node.json"))+len(c.findOnVolumes("data.before-*/node.json")), 3)
	if out := c.mustLockd("lockd-0", "ls"); strings.Contains(out, "after/backup") {
		t.Errorf("the restored cluster has a lease from after the backup: %s", out)
	}
	c.run(c.procedure("Restore a backup")[2])
	c.mustLockd("lockd-1", "lease acquire after/embargo --wait 1m")
	c.wantFailure("helm upgrade lockd packaging/helm/lockd --reuse-values --set restore.snapshot=other.snap",
		"also change restore.id")

	c.monitorQuorum()
	for _, revision := range []string{"3", "1"} { // the canceled restore, and the installation
		c.run("helm rollback lockd " + revision)
		c.waitRollout()
		checkEqual(t, "cluster after a rollback to revision "+revision, c.clusterID(), restored)
	}
}

// restoreAfterLossOfAllVolumes verifies that empty pods neither create a cluster nor repeat a
// restore that is still in the values, even if the record of the creation is lost too.
func restoreAfterLossOfAllVolumes(t *testing.T, c *cluster) {
	c.install(onlyManualBackups)
	c.createLease()
	c.backUp("first")
	before := c.clusterID()
	const uninstall = "helm uninstall lockd\nkubectl delete pvc data-lockd-0 data-lockd-1 data-lockd-2\n" +
		"kubectl delete configmap lockd-created\n"
	const install = "helm install lockd packaging/helm/lockd --set replaceAfter=10 " + requestRestore
	c.run(uninstall + install)
	restored := c.checkRestored(before)
	c.waitRecord("created")

	lost := c.memberID("lockd-2") // the pod that did the restore
	c.run("kubectl delete pvc/data-lockd-2 pod/lockd-2")
	c.waitHealthy(lost)
	checkEqual(t, "cluster after the loss of one volume", c.clusterID(), restored)

	c.addMachines(1) // each volume is used only once
	c.run(uninstall)
	check.OK(t, c.stderr.Truncate(0))
	c.run(install)
	for _, name := range c.podNames() {
		c.waitLog(name, "restore-1 has already been done")
		c.waitLog(name, "no cluster was found")
	}
	c.wantNoCluster(earlierCluster)

	c.restoreBackup()
	c.checkRestored(restored)
}

// restoreLocalFile follows the manual to restore a file with the plain manifests.
func restoreLocalFile(t *testing.T, c *cluster) {
	c.follow(c.procedure("Install with Kustomize"))
	c.waitRollout()
	c.createLease()
	before := c.clusterID()
	save := c.procedure("Save a backup to a local file")[0]
	c.run(save)
	saved := check.Read(t, c.home+"/lockd.snap")
	c.wantFailure(strings.ReplaceAll(save, "lockd-0", "lockd-9"), "lockd-9")
	checkEqual(t, "backup after a failed attempt", check.Read(t, c.home+"/lockd.snap"), saved)

	recovery := c.procedure("Recover from one volume")
	c.follow([]string{recovery[0], c.procedure("Restore from a local file")[0], recovery[2]})
	c.checkRestored(before)
}

// restoreBackup follows the manual to restore the latest backup.
func (c *cluster) restoreBackup() {
	c.t.Helper()
	check.OK(c.t, c.stderr.Truncate(0)) // discard the messages of earlier restores
	c.run(c.procedure("Restore a backup")[0])
	c.completeRestore()
}

// completeRestore waits as the manual requires, and deletes the pods. A pod that is deleted while
// it is being scheduled has no grace period, so it could overlap with its successor.
func (c *cluster) completeRestore() {
	c.t.Helper()
	c.waitLog("lockd-2", "the snapshot is valid")
	c.run(c.procedure("Restore a backup")[1])
}

// backUp runs the CronJob once.
func (c *cluster) backUp(name string) {
	c.t.Helper()
	c.run("kubectl create job --from=cronjob/lockd-backup " + name +
		"\nkubectl wait --for=condition=Complete --timeout=5m job/" + name)
}

// findOnVolumes returns the files of all volumes that match a pattern.
func (c *cluster) findOnVolumes(pattern string) []string {
	paths, err := filepath.Glob(filepath.Join(c.dir, "volume-*", pattern))
	check.OK(c.t, err)
	return paths
}

func (c *cluster) clusterID() string {
	c.t.Helper()
	var status lockd.NodeStatus
	check.OK(c.t, json.Unmarshal([]byte(c.mustLockd("lockd-0", "cluster status -o json")), &status))
	return status.Cluster
}

// checkRestored verifies that all pods form a new cluster that has the lease and is under an
// embargo. It returns the ID of that cluster.
func (c *cluster) checkRestored(oldID string) string {
	c.t.Helper()
	c.waitRollout()
	c.checkLease("lockd-0")
	if _, err := c.runLockd("lockd-1", "lease acquire new --try"); !strings.Contains(fmt.Sprint(err), "restore") {
		c.t.Errorf("acquire during the embargo: got %v, want an error about the restore", err)
	}
	id := c.clusterID()
	if id == oldID {
		c.t.Errorf("the cluster still has the ID %q", id)
	}
	return id
}
