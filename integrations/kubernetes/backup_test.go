package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
)

const (
	enableBackup   = "--set=backup.enabled=true"
	requestRestore = "--set=restore.snapshot=latest,restore.id=1"
)

func TestRestoringPodsDoNotCreateACluster(t *testing.T) {
	text, err := helmTemplate(t, "lockd", enableBackup, requestRestore)
	check.OK(t, err)
	for _, part := range []string{"bootstrap-expect", "bootstrap_expect", "kind: configmap"} {
		checkEqual(t, "output contains "+part, strings.Contains(strings.ToLower(text), part), false)
	}

	for flag, want := range map[string]string{
		"--set=settings.bootstrap_expect=0": "exec lockd-0 -- lockd cluster init\n",
		"--set=settings.bootstrap_expect=3": "WARNING",
		requestRestore:                      "logs --follow lockd-2 --container restore",
		requestRestore + ",restore.wait=":   "lockd cluster end-wait",
	} {
		notes, err := helm(t, "install", "--dry-run=client", "lockd", chart, flag)
		check.OK(t, err)
		_, notes, _ = strings.Cut(notes, "NOTES:")
		const create = "cluster init"
		if !strings.Contains(notes, want) || strings.Contains(notes, create) != strings.Contains(want, create) {
			t.Errorf("%s: got notes %s, want %q", flag, notes, want)
		}
	}
}

// The scenarios run no network plugin, so only this test checks that the policy admits the job.
func TestNetworkPolicyAdmitsBackups(t *testing.T) {
	m := render(t, "lockd", enableBackup, "--set-json=allow.clients=[]")
	checkReferences(t, m)
	rule := m.network.Spec.Ingress[1]
	checkEqual(t, "source", rule.From[0].PodSelector.MatchLabels, m.cronJob.Spec.JobTemplate.Spec.Template.Labels)
	checkEqual(t, "ports", fmt.Sprint(rule.Ports[0].Port, rule.Ports[1].Port), "7400 7403")
}

func TestBackupWithEveryValue(t *testing.T) {
	m := render(t, "lockd", "--values=testdata/everything.yaml", "--values=testdata/backup.yaml",
		"--set=settings.dataDir=/data")
	job, node := m.cronJob.Spec.JobTemplate.Spec.Template, m.statefulSet.Spec.Template.Spec
	c := job.Spec.Containers[0]
	checkEqual(t, "arguments of the restore", node.InitContainers[1].Args, []string{
		"snapshot", "restore", "/var/backups/lockd/old $$(POD_IP).snap", "--replace",
		"--group=lockd-4,lockd-3,lockd-2,lockd-1,lockd-0", "--group-dir=/var/backups/lockd/restore-1790000000",
		"--wait=90s", "--data-dir=/data",
	})
	checkEqual(t, "environment of the restore", node.InitContainers[1].Env, node.Containers[0].Env)
	checkEqual(t, "security context", job.Spec.SecurityContext, node.SecurityContext)
	for want, got := range map[string]any{
		"*/5 * * * *":    m.cronJob.Spec.Schedule,
		"--keep=1000000": c.Args[2],
		"2Gi":            m.claim.Spec.Resources.Requests.Storage(),
		"nfs":            *m.claim.Spec.StorageClassName,
		"keep":           m.claim.Annotations["helm.sh/resource-policy"],
		"1Gi":            c.Resources.Limits.Memory(),
		"1m":             c.Env[len(c.Env)-1].Value,
		"2 storage":      job.Labels["tier"] + " " + job.Annotations["example.org/team"],
		"1":              len(job.Spec.Volumes[1].Secret.Items), // only ca.crt
		"identity":       job.Spec.Volumes[2].Secret.SecretName,
		"123":            job.Spec.Volumes[3].Secret.SecretName,
	} {
		checkEqual(t, "value", fmt.Sprint(got), want)
	}
}

func TestBackupWithExistingClaim(t *testing.T) {
	m := render(t, "lockd", enableBackup, requestRestore, "--set=backup.existingClaim=mine,insecure=true")
	checkEqual(t, "claims", []string{
		m.claim.Name,
		m.cronJob.Spec.JobTemplate.Spec.Template.Spec.Volumes[0].PersistentVolumeClaim.ClaimName,
		m.statefulSet.Spec.Template.Spec.Volumes[0].PersistentVolumeClaim.ClaimName,
	}, []string{"", "mine", "mine"})
}
