//go:build unix

package leases

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typed "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

const (
	namespace       = "billing"
	tokenAnnotation = "lockd.dev/fencing-token"
	jsonType        = "application/json"
	protobufType    = "application/vnd.kubernetes.protobuf"
)

func TestMain(m *testing.M) { gatewaytest.Main(m) }

// TestLeases runs all tests on one cluster with TLS and access rules. The tests spend most of their
// time waiting for Leases to expire, so they run in parallel, each with its own Lease.
func TestLeases(t *testing.T) {
	c := gatewaytest.Start(t, gatewaytest.Options{
		Access: map[string]string{"team": "hold: " + namespace + "/", "outsider": "hold: other/"},
	})
	for _, tt := range []struct {
		name string
		run  func(*testing.T, *gatewaytest.Cluster)
	}{
		{"ControllerManagersFailOver", testControllerManagersFailOver},
		{"BreakStopsTheLeaderFirst", testBreakStopsTheLeaderFirst},
		{"ElectionInJSON", func(t *testing.T, c *gatewaytest.Cluster) { testElection(t, c, "json", jsonType) }},
		{"ElectionInProtobuf", func(t *testing.T, c *gatewaytest.Cluster) { testElection(t, c, "pb", protobufType) }},
		{"NativeContender", testNativeContender},
		{"EncodingMatchesKubernetes", testEncodingMatchesKubernetes},
		{"ErrorsHaveKubernetesReasons", testErrorsHaveKubernetesReasons},
		{"StrategicPatchMatchesKubernetes", testStrategicPatchMatchesKubernetes},
		{"Kubectl", testKubectl},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			tt.run(t, c)
		})
	}
}

// An endpoint is the access of one identity to one gateway.
type endpoint struct {
	kubeconfig string // path of the output of "lockd gateway kubeconfig"
	config     *rest.Config
	client     *typed.CoordinationV1Client
	leases     typed.LeaseInterface
}

// connect returns an endpoint whose clients use contentType. If identity is empty, they have no
// credential.
func connect(t *testing.T, c *gatewaytest.Cluster, g *gatewaytest.Gateway, identity, contentType string) *endpoint {
	t.Helper()
	dir := t.TempDir()
	args := []string{
		"gateway", "kubeconfig", "--server", "https://" + g.Kubernetes, "--namespace", namespace,
		"--certificate-authority", c.CAFile,
	}
	if identity != "" {
		tokenFile := filepath.Join(dir, "token")
		check.OK(t, os.WriteFile(tokenFile, []byte(gatewaytest.Credential(identity)+"\n"), 0o600))
		args = append(args, "--token-file", tokenFile)
	}
	text := []byte(check.Run(t, c.Binary(), args...))
	e := &endpoint{kubeconfig: filepath.Join(dir, "kubeconfig")}
	check.OK(t, os.WriteFile(e.kubeconfig, text, 0o600))
	var err error
	e.config, err = clientcmd.RESTConfigFromKubeConfig(text)
	check.OK(t, err)
	e.config.ContentType, e.config.QPS = cmp.Or(contentType, jsonType), -1
	e.config.AcceptContentTypes = e.config.ContentType
	e.client, err = typed.NewForConfig(e.config)
	check.OK(t, err)
	e.leases = e.client.Leases(namespace)
	return e
}

// get returns a Lease, or an empty one if it does not exist.
func (e *endpoint) get(t *testing.T, name string) *coordinationv1.Lease {
	t.Helper()
	l, err := e.leases.Get(t.Context(), name, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		check.OK(t, err)
	}
	return l
}

// waitForRenewals waits for n changes to a Lease, and returns its token. It fails the test if the
// token changes.
func (e *endpoint) waitForRenewals(t *testing.T, name string, n int) uint64 {
	t.Helper()
	last := e.get(t, name)
	token := last.Annotations[tokenAnnotation]
	gatewaytest.WaitUntil(t, "renewals of "+name, func() bool {
		l := e.get(t, name)
		if l.Annotations[tokenAnnotation] != token {
			t.Fatalf("the hold with token %s has ended: %v", token, l)
		}
		if l.ResourceVersion != last.ResourceVersion {
			last, n = l, n-1
		}
		return n == 0
	})
	number, err := strconv.ParseUint(token, 10, 64)
	check.OK(t, err)
	return number
}

func newLease(name, holder string) *coordinationv1.Lease {
	return &coordinationv1.Lease{
		Name: name,
		Spec: coordinationv1.LeaseSpec{HolderIdentity: &holder, LeaseDurationSeconds: new(int32(600))},
	}
}
