package kubernetes_test

import (
	"fmt"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
)

const ownSecrets = "secrets.tls=tls,secrets.gossip=gossip,secrets.access=access"

func envOf(pod core.PodSpec) map[string]string {
	env := map[string]string{}
	for _, v := range pod.Containers[0].Env {
		env[v.Name] = v.Value
	}
	return env
}

func TestValuesSelectTheSecurity(t *testing.T) {
	const all = "LOCKD_TLS_CA LOCKD_GOSSIP_KEY_FILE LOCKD_ACCESS_FILE"
	for values, want := range map[string]struct {
		variables string
		generates bool
	}{
		"replicas=3":                    {all, true},
		ownSecrets:                      {all, false},
		"insecure=true":                 {"LOCKD_INSECURE", false},
		"insecure=true,secrets.tls=tls": {"LOCKD_TLS_CA LOCKD_INSECURE", false},
		"env[0].name=LOCKD_INSECURE,env[0].value=true":              {"LOCKD_INSECURE", false},
		"secrets.tls=a,secrets.gossip=b,settings.tls_client_ca=c":   {"LOCKD_TLS_CA LOCKD_GOSSIP_KEY_FILE", false},
		"secrets.tls=tls,envFrom[0].configMapRef.name=the-rest-too": {"LOCKD_TLS_CA", false},
	} {
		m := render(t, "lockd", "--set="+values)
		pod := m.statefulSet.Spec.Template.Spec
		var variables []string
		for name := range strings.FieldsSeq(all + " LOCKD_INSECURE") {
			if envOf(pod)[name] != "" {
				variables = append(variables, name)
			}
		}
		checkEqual(t, values+": variables", strings.Join(variables, " "), want.variables)
		checkEqual(t, values+": has an init container", len(pod.InitContainers) > 0, want.generates)
		checkEqual(t, values+": may read Secrets", strings.Contains(fmt.Sprint(m.role), "secrets"), want.generates)
		checkEqual(t, values+": claim template is marked",
			m.statefulSet.Spec.VolumeClaimTemplates[0].Annotations != nil, want.generates)
	}
}

func TestChartRejectsPartialSecurity(t *testing.T) {
	const mutualTLS = "secrets.tls=a,secrets.gossip=b,settings.tls_client_ca=c"
	for values, want := range map[string]string{
		"secrets.tls=a":    "set secrets.access, or",
		"secrets.gossip=a": "set secrets.tls and secrets.access, or",
		"secrets.tls=a,secrets.access=b,createCluster=false":      "set secrets.gossip, or",
		"settings.tls_cert=a":                                     "set secrets.tls and",
		mutualTLS + ",settings.tls_mode=optional-client-cert":     "set secrets.access, or",
		ownSecrets + ",settings.tls_mode=prefer":                  "accepts plaintext",
		ownSecrets + ",gateway.enabled=true":                      "set gateway.secrets.tls, or",
		mutualTLS + ",gateway.enabled=true,gateway.secrets.tls=d": "set gateway.secrets.clientCA, or",
	} {
		_, err := helmTemplate(t, "lockd", "--set="+values)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: got %v, want an error about %q", values, err, want)
		}
		_, err = helmTemplate(t, "lockd", "--set=insecure=true,"+values)
		check.OK(t, err)
	}
}

func TestOnlyTheNodesMountTheirKeys(t *testing.T) {
	nodes, gateway := renderWithGateway(t, enableBackup)
	for want, pod := range map[string]core.PodSpec{
		"ca.crt gateway.crt gateway.key": gateway.deployment.Spec.Template.Spec,
		"ca.crt backup.credential":       nodes.cronJob.Spec.JobTemplate.Spec.Template.Spec,
	} {
		var keys []string
		for _, v := range pod.Volumes {
			if v.Secret == nil {
				continue
			}
			if len(v.Secret.Items) == 0 {
				t.Errorf("volume %s has all keys of %s", v.Name, v.Secret.SecretName)
			}
			for _, item := range v.Secret.Items {
				keys = append(keys, item.Key)
			}
		}
		checkEqual(t, "mounted keys", strings.Join(keys, " "), want)
	}
}

func TestInsecureGatewayHasNoCertificate(t *testing.T) {
	for _, flag := range []string{"--set=insecure=true", "--set=gateway.settings.insecure=true"} {
		_, m := renderWithGateway(t, flag)
		pod := m.deployment.Spec.Template.Spec
		checkEqual(t, flag+": certificate", envOf(pod)["LOCKD_TLS_CERT"], "")
		checkEqual(t, flag+": is insecure",
			envOf(pod)["LOCKD_INSECURE"] == "true" || strings.Contains(fmt.Sprint(pod), "--insecure=true"), true)
	}
}
