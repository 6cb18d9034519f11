package kubernetes_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/releases"
)

func TestChartWithEveryValue(t *testing.T) {
	const values = "--values=testdata/everything.yaml"
	_, err := helm(t, "lint", "--strict", values, chart)
	check.OK(t, err)
	m := render(t, "true", values) // YAML parses this name as a boolean unless it is quoted
	checkReferences(t, m)
	pod, claim := m.statefulSet.Spec.Template, m.statefulSet.Spec.VolumeClaimTemplates[0].Spec
	c, antiAffinity := pod.Spec.Containers[0], pod.Spec.Affinity.PodAntiAffinity
	checkEqual(t, "arguments", c.Args, []string{
		"serve",
		"--lock-classes=jobs/,shop/",
		"--max-connections=1000000",
		"--pprof=true",
		"--replace-after=600",
		`--zone=a: "$$(POD_IP)" #`,
	})
	for want, got := range map[string]any{
		"true-lockd": m.statefulSet.Name,
		"5":          *m.statefulSet.Spec.Replicas,
		"example.org/lockd:1.10@sha256:" + strings.Repeat("0", 64): c.Image,
		"Always":         c.ImagePullPolicy,
		"mirror":         pod.Spec.ImagePullSecrets[1].Name,
		"3600":           *pod.Spec.TerminationGracePeriodSeconds,
		"settings":       c.EnvFrom[0].ConfigMapRef.Name,
		"locker":         pod.Spec.ServiceAccountName,
		"role":           m.account.Annotations["example.org/identity"],
		"internal":       m.service.Annotations["example.org/scope"],
		"42000000":       m.budget.Labels["cost-center"],
		"ops":            m.network.Annotations["example.org/owner"],
		"42000000 true":  pod.Labels["cost-center"] + " " + pod.Labels["critical"],
		"1000":           *pod.Spec.SecurityContext.RunAsUser,
		"false":          *c.SecurityContext.ReadOnlyRootFilesystem,
		"rack":           antiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].TopologyKey,
		"row":            pod.Spec.TopologySpreadConstraints[1].TopologyKey,
		"audit":          pod.Spec.Volumes[3].Name,
		"/var/log/lockd": c.VolumeMounts[4].MountPath,
		"prepare":        pod.Spec.InitContainers[0].Name,
		"shipper":        pod.Spec.Containers[1].Name,
		"pull":           pod.Spec.ImagePullSecrets[0].Name,
		"ssd":            *claim.StorageClassName,
		"1536Mi":         claim.Resources.Requests.Storage(),
		"2Gi":            c.Resources.Limits.Memory(),
		"locks":          c.Env[len(c.Env)-1].Value,
		"123":            pod.Spec.Volumes[1].Secret.SecretName,
		"platform":       pod.Annotations["example.org/team"],
		"fast":           pod.Spec.NodeSelector["disk"],
		"dedicated":      pod.Spec.Tolerations[0].Key,
		"important":      pod.Spec.PriorityClassName,
	} {
		checkEqual(t, "value", fmt.Sprint(got), want)
	}
}

func TestChartRejectsInvalidValues(t *testing.T) {
	for args, want := range map[string]string{
		"lockd --set=replicas=2":                                                "replicas",
		"lockd --set=replicaCount=3":                                            "replicaCount",
		"lockd --set=storage.size=10":                                           "size",
		"lockd --set=podLabel.team=shop":                                        "podLabel",
		"lockd --set=image.pullpolicy=Always":                                   "pullpolicy",
		"lockd --set=resources.limit.memory=1Gi":                                "limit",
		"lockd --set=podSecurityContext.runAsuser=1":                            "runAsuser",
		"lockd --set=securityContext.fsGroup=1":                                 "fsGroup",
		"lockd --set=serviceAccount.enabled=true":                               "enabled",
		"lockd --set=serviceAccount.annotations.a=b":                            "requires serviceAccount.create",
		"lockd --set=env[0].name=A,env[0].val=b":                                "val",
		"lockd --set=image.digest=1234abcd":                                     "digest",
		`lockd --set-json=image.tag=1.10`:                                       "put the tag in quotes",
		`lockd --set=podLabels.app\.kubernetes\.io/name=x`:                      "part of the selector",
		"lockd --set=secrets.access=rules":                                      "requires secrets.tls",
		"lockd --set=gateway.enable=true":                                       "enable",
		"lockd --set=gateway.replicas=-1":                                       "replicas",
		"lockd --set=gateway.secrets.key=a":                                     "key",
		"lockd --set=backup.keep=0":                                             "keep",
		"lockd --set=restore.snapshot=latest":                                   "requires restore.id",
		"lockd --set=restore.wait=0":                                            "clear it too",
		"lockd --set=restore.id=1":                                              "requires restore.snapshot",
		"lockd --set=restore.snapshot=a,restore.id=../b":                        "id",
		"lockd --set=backup.storage.accessMode=ReadWriteOnce " + requestRestore: "ReadWriteMany",
		"lockd --set=" + ownSecrets + " " + enableBackup:                        "requires backup.secrets.credential",
		"a.b": "no dots",
		"lockd --namespace=" + strings.Repeat("n", 58): "shorter",
	} {
		_, err := helmTemplate(t, strings.Fields(args)...)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: got %v, want an error about %q", args, err, want)
		}
	}
}

func TestChartAcceptsValuesAsTyped(t *testing.T) {
	m := render(t, "lockd", "--set=storage.size=10GiB,shareMachines=true,global.team=shop", "--set-string=replicas=5",
		`--set-json=image.tag=20261226,replaceAfter=600,env=[{"name":"N","value":10000000},{"name":"B","value":false}]`)
	pod := m.statefulSet.Spec.Template.Spec
	env := envOf(pod)
	checkEqual(t, "values", []string{
		pod.Containers[0].Image, env["LOCKD_REPLACE_AFTER"], env["N"], env["B"], env["LOCKD_DECLARED_SIZE"],
		m.statefulSet.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests.Storage().String(),
		string(pod.TopologySpreadConstraints[0].WhenUnsatisfiable),
	}, []string{"lockd:20261226", "600s", "10000000", "false", "5", "10Gi", "ScheduleAnyway"})
}

func TestEnvReplacesChartVariables(t *testing.T) {
	m := render(t, "lockd", `--set-json=env=[{"name":"DIR","value":"/a"},{"name":"DIR","value":"/b"},`+
		`{"name":"LOCKD_DATA_DIR","value":"$(DIR)"},{"name":"POD_NAMESPACE","value":"shop"}]`)
	env := m.statefulSet.Spec.Template.Spec.Containers[0].Env
	defaults := load(t, "lockd.yaml").statefulSet.Spec.Template.Spec.Containers[0].Env
	checkEqual(t, "number of variables", len(env), len(defaults)+1)
	// Each variable must precede the variables that reference it.
	checkEqual(t, "first variable", env[0], core.EnvVar{Name: "POD_NAMESPACE", Value: "shop"})
	checkEqual(t, "last variables", env[len(env)-2:],
		[]core.EnvVar{{Name: "DIR", Value: "/b"}, {Name: "LOCKD_DATA_DIR", Value: "$(DIR)"}})
}

func TestChartOmitsUserIDs(t *testing.T) {
	want := load(t, "lockd.yaml").statefulSet.Spec.Template.Spec.SecurityContext
	want.RunAsUser, want.RunAsGroup, want.FSGroup = nil, nil, nil
	for values, want := range map[string]*core.PodSecurityContext{
		"openshift=true": want,
		"podSecurityContext.runAsUser=null,podSecurityContext.runAsGroup=null,podSecurityContext.fsGroup=null": want,
		"podSecurityContext=null": {},
	} {
		checkEqual(t, values, render(t, "lockd", "--set="+values).statefulSet.Spec.Template.Spec.SecurityContext, want)
	}
}

func TestChartDisablesFeatures(t *testing.T) {
	text, err := helmTemplate(t, "lockd", "--set=fullnameOverride=locks,protectQuorum=false",
		"--set=networkPolicy.enabled=false,podDisruptionBudget.enabled=false")
	check.OK(t, err)
	for part, want := range map[string]bool{
		"NetworkPolicy": false, "PodDisruptionBudget": false, "LOCKD_PROTECT_QUORUM": false, "86400": false,
		"serviceName: locks\n": true,
	} {
		checkEqual(t, "output contains "+part, strings.Contains(text, part), want)
	}
}

// An upgrade with --reuse-values uses the installed chart's values.yaml with the new templates, and
// stores it again. An installation can therefore still have the defaults of any release.
func TestChartWithDefaultsOfRelease(t *testing.T) {
	for _, release := range releases.All(t)[1:] { // the first release had no chart
		dir := t.TempDir()
		check.OK(t, os.CopyFS(dir, os.DirFS(chart)))
		old := check.Read(t, checkOutRelease(t, release, "packaging/helm")+"/packaging/helm/lockd/values.yaml")
		check.OK(t, os.WriteFile(dir+"/values.yaml", []byte(old), 0o600))
		for _, flag := range []string{"--set=replicas=3", enableGateway, enableBackup, requestRestore} {
			got, err := helm(t, "template", "--kube-version=1.30.0", "lockd", dir, flag)
			check.OK(t, err)
			want, err := helmTemplate(t, "lockd", flag)
			check.OK(t, err)
			checkEqual(t, "manifests for "+release.Version+" with "+flag, got, want)
		}
	}
}

// checkOutRelease returns a directory with the source of a release, or with some of its paths.
func checkOutRelease(t *testing.T, release releases.Release, paths ...string) string {
	t.Helper()
	commit := release.Commit
	if check.Command(t, "git", "cat-file", "-e", commit).Run() != nil {
		prereq.Missing(t, "commit "+commit+" is not available")
	}
	dir := t.TempDir()
	archive := dir + "/source.tar"
	check.Run(t, "git", append([]string{"-C", "../..", "archive", "--output", archive, commit}, paths...)...)
	check.Run(t, "tar", "-xf", archive, "-C", dir)
	return dir
}
