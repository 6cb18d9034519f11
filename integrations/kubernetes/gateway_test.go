package kubernetes_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"

	"github.com/lockd/lockd/integrations/internal/check"
)

const enableGateway = "--set=gateway.enabled=true"

// renderWithGateway renders the chart with a gateway, and returns the objects of the nodes and
// those of the gateway.
func renderWithGateway(t *testing.T, flags ...string) (nodes, gateway *manifests) {
	t.Helper()
	text, err := helmTemplate(t, append([]string{"lockd", enableGateway}, flags...)...)
	check.OK(t, err)
	documents := map[bool][]string{}
	for document := range strings.SplitSeq(text, "\n---\n") {
		isGateway := strings.Contains(document, "templates/gateway.yaml")
		documents[isGateway] = append(documents[isGateway], document)
	}
	nodes, err = decode(strings.Join(documents[false], "\n---\n"))
	check.OK(t, err)
	gateway, err = decode(strings.Join(documents[true], "\n---\n"))
	check.OK(t, err)
	return nodes, gateway
}

// gatewayPorts returns the ports of the container, the Service and the NetworkPolicy.
func gatewayPorts(t *testing.T, m *manifests) string {
	t.Helper()
	var container, service, policy []int32
	for _, p := range m.deployment.Spec.Template.Spec.Containers[0].Ports {
		container = append(container, p.ContainerPort)
	}
	for _, p := range m.service.Spec.Ports {
		service = append(service, p.Port)
	}
	for _, rule := range m.network.Spec.Ingress {
		if len(rule.From) == 0 {
			t.Errorf("ingress rule for ports %v allows all sources", rule.Ports)
		}
		for _, p := range rule.Ports {
			policy = append(policy, p.Port.IntVal)
		}
	}
	return fmt.Sprint(container, service, policy)
}

func TestGatewaySelectors(t *testing.T) {
	nodes, m := renderWithGateway(t)
	checkReferences(t, nodes)
	checkEqual(t, "StatefulSet", nodes.statefulSet, load(t, "lockd.yaml").statefulSet)
	want := map[string]string{"app.kubernetes.io/name": "lockd-gateway", "app.kubernetes.io/instance": "lockd"}
	for owner, selector := range map[string]map[string]string{
		"pod":                  m.deployment.Spec.Template.Labels,
		"Deployment":           m.deployment.Spec.Selector.MatchLabels,
		"Service":              m.service.Spec.Selector,
		"budget":               m.budget.Spec.Selector.MatchLabels,
		"NetworkPolicy":        m.network.Spec.PodSelector.MatchLabels,
		"nodes' NetworkPolicy": nodes.network.Spec.Ingress[1].From[0].PodSelector.MatchLabels,
	} {
		checkEqual(t, owner+" selector", selector, want)
	}
}

func TestGatewayPorts(t *testing.T) {
	for flag, want := range map[string]string{
		"--set=gateway.replicas=1":                   "[7443 7379] [7443 7379] [7443 7379]",
		"--set=gateway.redis.enabled=false":          "[7443] [7443] [7443]",
		"--set=gateway.kubernetes.enabled=false":     "[7379] [7379] [7379]",
		"--set-json=allow.clients=[]":                "[7443 7379] [7443 7379] []",
		"--set-json=gateway.allow.clients=[]":        "[7443 7379] [7443 7379] []",
		`--set-json=allow.http=[{"podSelector":{}}]`: "[7443 7379 7404] [7443 7379] [7443 7379 7404]",
	} {
		_, m := renderWithGateway(t, flag)
		checkEqual(t, flag, gatewayPorts(t, m), want)
	}
}

func TestGatewayRejectsInconsistentValues(t *testing.T) {
	for values, want := range map[string]string{
		"gateway.redis.enabled=false,gateway.kubernetes.enabled=false": "requires gateway.redis.enabled or",
		"insecure=true,gateway.secrets.clientCA=ca":                    "requires gateway.secrets.tls",
		"insecure=true,gateway.secrets.certificate=identity":           "requires secrets.tls",
		"secrets.tls=nodes,gateway.secrets.tls=nodes":                  "full control",
		"secrets.tls=nodes,gateway.secrets.certificate=nodes":          "full control",
		`gateway.podLabels.app\.kubernetes\.io/name=lockd`:             "part of the selector",
	} {
		_, err := helmTemplate(t, "lockd", enableGateway, "--set="+values)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: got %v, want an error about %q", values, err, want)
		}
	}
}

func TestNodesVerifyTheGatewayCertificate(t *testing.T) {
	const certificate = "--set=insecure=true,secrets.tls=nodes,secrets.access=rules,gateway.secrets.certificate=id"
	for values, want := range map[string][]string{
		"gateway.replicas=1":                                  {"/etc/lockd/tls/ca.crt", "optional-client-cert"},
		"env[0].name=LOCKD_TLS_MODE,env[0].value=prefer":      {"/etc/lockd/tls/ca.crt", "prefer"},
		"env[0].name=LOCKD_TLS_CLIENT_CA,env[0].value=ca.pem": {"ca.pem"},
		"settings.tlsClientCA=ca.pem":                         nil,
		"settings.tls_mode=require":                           nil,
		"settings.config=lockd.yaml":                          nil,
		"envFrom[0].configMapRef.name=settings":               nil,
		"gateway.secrets.credential=preferred":                nil,
		"gateway.secrets.certificate=":                        nil,
		"secrets.access=":                                     nil,
	} {
		nodes, _ := renderWithGateway(t, certificate, "--set="+values)
		var got []string
		for _, v := range nodes.statefulSet.Spec.Template.Spec.Containers[0].Env {
			if v.Name == "LOCKD_TLS_CLIENT_CA" || v.Name == "LOCKD_TLS_MODE" {
				got = append(got, v.Value)
			}
		}
		checkEqual(t, values, got, want)
	}
	// A client CA would lock out the clients that have only a credential.
	for mode, want := range map[string]bool{"require": true, "prefer": false} {
		notes := renderNotes(t, enableGateway, certificate, "--set=settings.tls_mode="+mode)
		checkEqual(t, "warning in mode "+mode, strings.Contains(notes, "WARNING: gateway.secrets.certificate"), want)
	}
}

// renderNotes returns a manifest that contains the chart's notes, which "helm template" omits.
func renderNotes(t *testing.T, args ...string) string {
	t.Helper()
	const name, template = "templates/notes.yaml", `notes: {{ include "lockd/templates/NOTES.txt" . | quote }}`
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(chart)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), []byte(template), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := helm(t, append([]string{"template", "--kube-version=1.30.0", "--show-only=" + name, dir}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestGatewayWithEveryValue(t *testing.T) {
	values := []string{"--values=testdata/everything.yaml", "--values=testdata/gateway.yaml"}
	_, err := helm(t, append([]string{"lint", "--strict", chart}, values...)...)
	check.OK(t, err)
	nodes, m := renderWithGateway(t, values...)
	pod, nodePod := m.deployment.Spec.Template, nodes.statefulSet.Spec.Template.Spec
	c := pod.Spec.Containers[0]
	checkEqual(t, "pod security context", pod.Spec.SecurityContext, nodePod.SecurityContext)
	checkEqual(t, "security context", c.SecurityContext, nodePod.Containers[0].SecurityContext)
	checkEqual(t, "image", c.Image, nodePod.Containers[0].Image)
	checkEqual(t, "pull secrets", pod.Spec.ImagePullSecrets, nodePod.ImagePullSecrets)
	checkEqual(t, "arguments", c.Args, []string{"gateway", "--max-connections=1000000"})
	for want, got := range map[string]any{
		"4":            *m.deployment.Spec.Replicas,
		"192.0.2.0/24": m.network.Spec.Ingress[0].From[0].IPBlock.CIDR,
		"LoadBalancer": m.service.Spec.Type,
		"external":     m.service.Annotations["example.org/scope"],
		"1Gi":          c.Resources.Limits.Memory(),
		"42000000 1":   pod.Labels["cost-center"] + " " + pod.Labels["tier"],
		"edge edge":    pod.Annotations["example.org/team"] + " " + pod.Spec.NodeSelector["pool"],
		"room":         pod.Spec.Affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0].TopologyKey,
		"spot":         pod.Spec.Tolerations[0].Key,
		"high":         pod.Spec.PriorityClassName,
		"locker":       pod.Spec.ServiceAccountName,
	} {
		checkEqual(t, "value", fmt.Sprint(got), want)
	}

	// Replace each mount path with its Secret, followed by the keys if only some are mounted.
	var mounts []string
	for _, mount := range c.VolumeMounts {
		i := slices.IndexFunc(pod.Spec.Volumes, func(v core.Volume) bool { return v.Name == mount.Name })
		source := pod.Spec.Volumes[i].Secret.SecretName
		for _, item := range pod.Spec.Volumes[i].Secret.Items {
			source += "[" + item.Key + "]"
		}
		mounts = append(mounts, mount.MountPath+"/", source+":")
	}
	env := map[string]string{}
	for _, v := range c.Env {
		env[v.Name] = strings.NewReplacer(mounts...).Replace(v.Value)
	}
	for name, want := range map[string]string{
		"LOCKD_CACERT": "certificate[ca.crt]:ca.crt", "LOCKD_TLS_CLIENT_CA": "callers[ca.crt]:ca.crt",
		"LOCKD_CERT": "identity:tls.crt", "LOCKD_KEY": "identity:tls.key", "LOCKD_CREDENTIAL_FILE": "123:credential",
		"LOCKD_TLS_CERT": "serving:tls.crt", "LOCKD_TLS_KEY": "serving:tls.key", "LOCKD_REQUIRE_CREDENTIAL": "true",
		"LOCKD_LISTEN_HTTP": "0.0.0.0:7404", "LOCKD_PREFER": "learners",
	} {
		checkEqual(t, name, env[name], want)
	}
}
