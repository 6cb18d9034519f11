package kubernetes_test

import (
	"maps"
	"runtime"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/buildinfo"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/prereq"
)

// prepareScenarios starts a control plane, and builds the images of its pods.
func prepareScenarios(t *testing.T) (cp *controlPlane, images map[string]string) {
	netlab.RequireRoot(t)
	prereq.Programs(t, "etcd", "kube-apiserver", "kubectl", "helm", "bash", "script", "nsenter")
	// Starting a process blocks one of the GOMAXPROCS threads. Add threads so that the simulated
	// network keeps forwarding packets in the meantime.
	procs := runtime.GOMAXPROCS(runtime.NumCPU() + 8)
	t.Cleanup(func() { runtime.GOMAXPROCS(procs) })
	binDir := buildImage(t, "../..", "./cmd/lockd")
	images = map[string]string{
		"lockd:" + buildinfo.Number: binDir, "lockd:next": binDir,
		"registry.example.org/lockd:" + buildinfo.Number: binDir,
		"scheduler:dev": buildImage(t, ".", "./testdata/scheduler"),
	}
	check.Run(t, "cp", binDir+"/lockd", images["scheduler:dev"])
	return startControlPlane(t), images
}

func TestScenarios(t *testing.T) {
	cp, images := prepareScenarios(t)
	for name, run := range map[string]func(*testing.T, *cluster){
		"create-and-reinstall":  installAndReinstall,
		"create-with-sync":      syncManifests,
		"create-after-manual":   upgradeFromManualCreation,
		"create-after-loss":     upgradeWithoutVolumes,
		"create-with-init":      initDuringCreation,
		"create-with-crash":     crashDuringCreation,
		"create-with-loss":      loseVolumeDuringCreation,
		"create-without-api":    initWithoutAPI,
		"create-after-typo":     correctFirstInstallation,
		"create-prevented":      preventCreation,
		"drain-and-upgrade":     drainAndUpgrade,
		"upgrade-with-0-dead":   upgradeWithDeadMachine("lockd-0"),
		"upgrade-with-1-dead":   upgradeWithDeadMachine("lockd-1"),
		"upgrade-with-2-dead":   upgradeWithDeadMachine("lockd-2"),
		"manifests-with-dead":   drainAndRestartWithDeadMachine,
		"death-in-rollout":      killMachineDuringRollout,
		"bad-image":             rollBackBadUpgrades,
		"restricted-user":       upgradeAsRestrictedUser,
		"delete-namespace":      deleteNamespace,
		"stop-while-waiting":    stopWhileWaiting,
		"from-release":          upgradeFromRelease,
		"from-release-by-sync":  syncFromOpenRelease,
		"from-secure-release":   upgradeFromSecureRelease(ownSecrets),
		"from-release-with-tls": upgradeFromSecureRelease("secrets.tls=tls,secrets.access=access"),
		"secure-by-default":     installSecureCluster,
		"secure-later":          secureOpenRelease,
		"total-outage":          restartAllMachines,
		"new-volume":            replaceVolume,
		"new-machine":           replaceMachine,
		"recovery":              recoverFromOneVolume,
		"backup-and-restore":    backUpAndRestore,
		"restore-after-loss":    restoreAfterLossOfAllVolumes,
		"restore-local-file":    restoreLocalFile,
		"own-data-directory":    keepDataDirectory,
		"resize":                resize,
		"gateway":               addGateway,
		"grow-volumes":          growVolumes,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			run(t, newCluster(t, cp, name, maps.Clone(images)))
		})
	}
}

// buildImage builds a package of the module in dir, and returns a directory with the binary.
func buildImage(t *testing.T, dir, pkg string) string {
	binDir := t.TempDir()
	build := check.Command(t, "go", "build", "-C", dir, "-buildvcs=false", "-ldflags=-s", "-o", binDir, pkg)
	build.Env = append(build.Environ(), "CGO_ENABLED=0")
	_, err := check.Output(build)
	check.OK(t, err)
	return binDir
}
