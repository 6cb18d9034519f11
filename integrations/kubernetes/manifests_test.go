package kubernetes_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/docgen"
)

const (
	chart       = "../../packaging/helm/lockd"
	manifestDir = "../../packaging/kubernetes/"
)

// manifests holds the objects decoded from one file.
type manifests struct {
	statefulSet apps.StatefulSet
	service     core.Service
	budget      policy.PodDisruptionBudget
	network     networking.NetworkPolicy
	deployment  apps.Deployment
	pod         core.Pod
}

// decode parses a multi-document YAML file as strictly as the API server. It rejects unknown and
// duplicate fields, incorrect case, and incorrect types.
func decode(text string) (*manifests, error) {
	m := new(manifests)
	objects := map[string]any{
		"apps/v1 StatefulSet": &m.statefulSet, "v1 Service": &m.service, "policy/v1 PodDisruptionBudget": &m.budget,
		"networking.k8s.io/v1 NetworkPolicy": &m.network, "apps/v1 Deployment": &m.deployment, "v1 Pod": &m.pod,
	}
	for document := range strings.SplitSeq(text, "\n---\n") {
		data, err := yaml.YAMLToJSONStrict([]byte(document))
		if err != nil {
			return nil, err
		}
		var typeMeta meta.TypeMeta
		if err := json.UnmarshalCaseSensitivePreserveInts(data, &typeMeta); err != nil {
			return nil, err
		}
		kind := typeMeta.APIVersion + " " + typeMeta.Kind
		if objects[kind] == nil {
			return nil, fmt.Errorf("unknown or duplicate kind %q", kind)
		}
		violations, err := json.UnmarshalStrict(data, objects[kind])
		if err := errors.Join(append(violations, err)...); err != nil {
			return nil, fmt.Errorf("%s: %w", kind, err)
		}
		delete(objects, kind)
	}
	return m, nil
}

func load(t *testing.T, file string) *manifests {
	t.Helper()
	m, err := decode(check.Read(t, manifestDir+file))
	check.OK(t, err)
	return m
}

func render(t *testing.T, release string, flags ...string) *manifests {
	t.Helper()
	text, err := helmTemplate(t, append([]string{release}, flags...)...)
	check.OK(t, err)
	m, err := decode(text)
	check.OK(t, err)
	return m
}

func helmTemplate(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return check.Output(check.Command(t, "helm",
		append([]string{"template", "--kube-version=1.30.0"}, append(args, chart)...)...))
}

func checkEqual[T any](t *testing.T, name string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", name, diff)
	}
}

func TestManifestsAreGenerated(t *testing.T) {
	text, err := helmTemplate(t, "lockd")
	check.OK(t, err)
	text = regexp.MustCompile(`(?m)\A---\n|^(# Source: .*)?\n`).ReplaceAllString(text, "")
	check.Generated(t, manifestDir+"lockd.yaml",
		"# Generated from packaging/helm/lockd with its default values.\n"+text)
	docgen.Check(t, "../../docs/kubernetes.md", "worker", "```yaml\n"+check.Read(t, manifestDir+"worker.yaml")+"```\n")
}

func TestManifests(t *testing.T) {
	m := load(t, "lockd.yaml")
	checkReferences(t, m)
	checkEqual(t, "minDomains", *m.statefulSet.Spec.Template.Spec.TopologySpreadConstraints[0].MinDomains, 3)
	worker := load(t, "worker.yaml").deployment.Spec
	checkEqual(t, "worker selector", worker.Selector.MatchLabels, worker.Template.Labels)
	checkEqual(t, "maintenance pod security context", load(t, "maintenance.yaml").pod.Spec.SecurityContext,
		m.statefulSet.Spec.Template.Spec.SecurityContext)
}

// checkReferences verifies that the selectors, names and ports of the objects are consistent.
// Strict decoding cannot detect such errors.
func checkReferences(t *testing.T, m *manifests) {
	t.Helper()
	pod := m.statefulSet.Spec.Template
	for owner, selector := range map[string]map[string]string{
		"StatefulSet":            m.statefulSet.Spec.Selector.MatchLabels,
		"Service":                m.service.Spec.Selector,
		"budget":                 m.budget.Spec.Selector.MatchLabels,
		"NetworkPolicy":          m.network.Spec.PodSelector.MatchLabels,
		"peers":                  m.network.Spec.Ingress[0].From[0].PodSelector.MatchLabels,
		"host spread constraint": pod.Spec.TopologySpreadConstraints[0].LabelSelector.MatchLabels,
		"zone spread constraint": pod.Spec.TopologySpreadConstraints[1].LabelSelector.MatchLabels,
	} {
		checkEqual(t, owner+" selector", selector, pod.Labels)
	}
	checkEqual(t, "serviceName", m.statefulSet.Spec.ServiceName, m.service.Name)
	checkEqual(t, "clusterIP", m.service.Spec.ClusterIP, core.ClusterIPNone)
	checkEqual(t, "publishNotReadyAddresses", m.service.Spec.PublishNotReadyAddresses, true)
	checkEqual(t, "podManagementPolicy", m.statefulSet.Spec.PodManagementPolicy, apps.ParallelPodManagement)
	checkEqual(t, "maxUnavailable", m.budget.Spec.MaxUnavailable.String(), "1")

	declared, allowed := map[core.ContainerPort]bool{}, map[core.ContainerPort]bool{}
	for _, p := range pod.Spec.Containers[0].Ports {
		p.Name = ""
		declared[p] = true
	}
	for _, rule := range m.network.Spec.Ingress {
		if len(rule.From) == 0 {
			t.Errorf("ingress rule for ports %v allows all sources", rule.Ports)
		}
		for _, p := range rule.Ports {
			port := core.ContainerPort{ContainerPort: p.Port.IntVal}
			if p.Protocol != nil {
				port.Protocol = *p.Protocol
			}
			allowed[port] = true
		}
	}
	checkEqual(t, "NetworkPolicy ports", allowed, declared)
}

func TestDecodingIsStrict(t *testing.T) {
	text := check.Read(t, manifestDir+"lockd.yaml")
	for valid, invalid := range map[string]string{
		"fsGroup:":        "fsgroup:",
		"readinessProbe:": "readyProbe:",
		`value: "3"`:      "value: 3",
		"policy/v1":       "policy/v1beta1",
		"runAsGroup:":     "runAsUser:",
		"10Gi":            "10GB",
	} {
		if _, err := decode(strings.Replace(text, valid, invalid, 1)); err == nil {
			t.Errorf("decode accepted %s in place of %s", invalid, valid)
		}
	}
}

func TestChartWithEveryValue(t *testing.T) {
	const values = "--values=testdata/everything.yaml"
	check.Run(t, "helm", "lint", "--strict", values, chart)
	m := render(t, "true", values) // YAML parses this name as a boolean unless it is quoted
	checkReferences(t, m)
	pod, claim := m.statefulSet.Spec.Template, m.statefulSet.Spec.VolumeClaimTemplates[0].Spec
	c := pod.Spec.Containers[0]
	checkEqual(t, "arguments", c.Args, []string{
		"serve",
		"--lock-classes=jobs/,shop/",
		"--max-connections=1000000",
		"--pprof=true",
		`--zone=a: "$$(POD_IP)" #`,
	})
	for want, got := range map[string]any{
		"true-lockd":             m.statefulSet.Name,
		"5":                      *m.statefulSet.Spec.Replicas,
		"example.org/lockd:1.10": c.Image,
		"pull":                   pod.Spec.ImagePullSecrets[0].Name,
		"ssd":                    *claim.StorageClassName,
		"1536Mi":                 claim.Resources.Requests.Storage(),
		"2Gi":                    c.Resources.Limits.Memory(),
		"locks":                  c.Env[len(c.Env)-1].Value,
		"123":                    pod.Spec.Volumes[1].Secret.SecretName,
		"platform":               pod.Annotations["example.org/team"],
		"fast":                   pod.Spec.NodeSelector["disk"],
		"dedicated":              pod.Spec.Tolerations[0].Key,
		"important":              pod.Spec.PriorityClassName,
		"ScheduleAnyway":         pod.Spec.TopologySpreadConstraints[0].WhenUnsatisfiable,
	} {
		checkEqual(t, "value", fmt.Sprint(got), want)
	}
}

func TestChartRejectsInvalidValues(t *testing.T) {
	for args, want := range map[string]string{
		"lockd --set=replicas=2":                       "replicas",
		"lockd --set=replicaCount=3":                   "replicaCount",
		"lockd --set=storage.size=10GB":                "size",
		"lockd --set=secrets.access=rules":             "requires secrets.tls",
		"a.b":                                          "no dots",
		"lockd --namespace=" + strings.Repeat("n", 58): "shorter",
	} {
		_, err := helmTemplate(t, strings.Fields(args)...)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\n"); !strings.Contains(message, want) {
			t.Errorf("%s: got %v, want an error about %q", args, err, want)
		}
	}
}
