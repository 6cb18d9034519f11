package kubernetes_test

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/integrations/internal/check"
)

func TestValuesSelectTheCreation(t *testing.T) {
	for flag, want := range map[string]struct {
		nodes       string // in the permit
		keepsRecord bool
		notes       string
	}{
		"--set=replicas=3":                   {"3", true, "The pods create the cluster"},
		"--set=replicas=1":                   {"1", true, "The pods create the cluster"},
		"--set=createCluster=false":          {"", false, "create it once"},
		"--set=settings.bootstrap_expect=0":  {"", true, "create it once"},
		"--set=settings.bootstrap_expect=3":  {"", true, "WARNING"},
		"--set=settings.initial_cluster=a=b": {"", true, "WARNING"},
		requestRestore:                       {"", true, "Restore 1 runs once"},
	} {
		m := render(t, "lockd", flag)
		checkEqual(t, flag+": nodes in the permit", m.permit.Data["nodes"], want.nodes)
		text, err := helm(t, "install", "--dry-run=client", "lockd", chart, flag)
		check.OK(t, err)
		text, notes, _ := strings.Cut(text, "NOTES:")
		for _, part := range []string{"BOOTSTRAP_RECORD", "kind: Role", "serviceAccountToken", "lockd-bootstrap"} {
			checkEqual(t, flag+": output contains "+part, strings.Contains(text, part), want.keepsRecord)
		}
		checkEqual(t, flag+": notes contain "+want.notes, strings.Contains(notes, want.notes), true)
	}
}

func TestOnlyTheNodesReceiveTheToken(t *testing.T) {
	text, err := helmTemplate(t, "lockd", "--values=testdata/everything.yaml", enableBackup, enableGateway,
		"--set=backup.secrets.credential=own,gateway.secrets.tls=own", requestRestore)
	check.OK(t, err)
	checkEqual(t, "mounts of the token", strings.Count(text, "mountPath: /var/run/secrets/lockd"), 1)
	checkEqual(t, "subject is the given account", strings.Contains(text, `ServiceAccount, name: "locker"`), true)
	for _, rule := range load(t, "lockd.yaml").role.Rules {
		checkEqual(t, "names in a rule", len(rule.ResourceNames), 1)
	}
}

// The scenarios run no network plugin, so only this test checks that the pods can reach the API.
func TestNetworkPolicyAllowsEgress(t *testing.T) {
	types := load(t, "lockd.yaml").network.Spec.PolicyTypes
	checkEqual(t, "restricts only ingress", len(types) == 1 && types[0] == "Ingress", true)
}

func TestClaimTemplateHasAType(t *testing.T) {
	claim := load(t, "lockd.yaml").statefulSet.Spec.VolumeClaimTemplates[0]
	checkEqual(t, "type", claim.APIVersion+" "+claim.Kind, "v1 PersistentVolumeClaim")
}
