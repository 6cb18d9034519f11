//go:build unix

package leases

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// body returns the body of the response to a GET of a Lease, whatever its status.
func (e *endpoint) body(t *testing.T, name, accept string) []byte {
	t.Helper()
	httpClient, err := rest.HTTPClientFor(e.config)
	check.OK(t, err)
	url := e.config.Host + "/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases/" + name
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	check.OK(t, err)
	request.Header.Set("Accept", accept)
	response, err := httpClient.Do(request)
	check.OK(t, err)
	defer func() { check.OK(t, response.Body.Close()) }()
	body, err := io.ReadAll(response.Body)
	check.OK(t, err)
	return body
}

// testEncodingMatchesKubernetes sends every supported field in protobuf. It then compares the
// gateway's protobuf responses with Kubernetes' encoding of the JSON responses, byte by byte.
func testEncodingMatchesKubernetes(t *testing.T, c *gatewaytest.Cluster) {
	e := connect(t, c, c.StartGateway(t), "team", protobufType)
	sent := newLease("encoding", "höst_1")
	sent.Labels = map[string]string{"b": "", "a": "1", "example.com/c": "x"}
	sent.Annotations = map[string]string{"note": "<é>\n"}
	sent.OwnerReferences = []metav1.OwnerReference{
		{APIVersion: "v1", Kind: "Pod", Name: "p", UID: "1", Controller: new(true), BlockOwnerDeletion: new(false)},
		{APIVersion: "apps/v1", Kind: "Deployment", Name: "d", UID: "2"},
	}
	sent.Spec.AcquireTime = &metav1.MicroTime{Time: time.Unix(-1, 0)}
	sent.Spec.RenewTime = &metav1.MicroTime{Time: time.Unix(1<<33, 999_999_000)}
	sent.Spec.LeaseTransitions = new(int32(1<<31 - 1))
	got, err := e.leases.Create(t.Context(), sent, metav1.CreateOptions{})
	check.OK(t, err)
	want := sent.DeepCopy()
	want.Namespace, want.UID, want.ResourceVersion = namespace, got.UID, got.ResourceVersion
	want.CreationTimestamp, want.Annotations[tokenAnnotation] = got.CreationTimestamp, got.Annotations[tokenAnnotation]
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the created Lease differs:\n%s", diff)
	}

	serializer := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)
	for _, name := range []string{sent.Name, "missing", "INVALID"} {
		object, err := runtime.Decode(scheme.Codecs.UniversalDeserializer(), e.body(t, name, jsonType))
		check.OK(t, err)
		want, err := runtime.Encode(serializer, object)
		check.OK(t, err)
		if got := e.body(t, name, protobufType); !bytes.Equal(got, want) {
			t.Errorf("%s:\n got %q\nwant %q", name, got, want)
		}
	}
}

func testErrorsHaveKubernetesReasons(t *testing.T, c *gatewaytest.Cluster) {
	g, ctx := c.StartGateway(t), t.Context()
	for name, contentType := range map[string]string{"errors-json": jsonType, "errors-pb": protobufType} {
		leases := connect(t, c, g, "team", contentType).leases
		create := func(l *coordinationv1.Lease) error { return second(leases.Create(ctx, l, metav1.CreateOptions{})) }
		getAs := func(identity string) error {
			return second(connect(t, c, g, identity, contentType).leases.Get(ctx, name, metav1.GetOptions{}))
		}
		stale, err := leases.Create(ctx, newLease(name, "a"), metav1.CreateOptions{})
		check.OK(t, err)
		check.OK(t, second(leases.Update(ctx, stale, metav1.UpdateOptions{})))
		coordinated := newLease("coordinated", "a")
		coordinated.Spec.Strategy = new(coordinationv1.OldestEmulationVersion)
		dryRun := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
		for i, tt := range []struct {
			err  error
			want metav1.StatusReason
		}{
			{second(leases.Get(ctx, "missing", metav1.GetOptions{})), metav1.StatusReasonNotFound},
			{create(newLease(name, "b")), metav1.StatusReasonAlreadyExists},
			{second(leases.Update(ctx, stale, metav1.UpdateOptions{})), metav1.StatusReasonConflict},
			{create(coordinated), metav1.StatusReasonInvalid},
			{second(leases.Create(ctx, newLease("dry", "a"), dryRun)), metav1.StatusReasonBadRequest},
			{second(leases.List(ctx, metav1.ListOptions{})), metav1.StatusReasonMethodNotAllowed},
			{second(leases.Watch(ctx, metav1.ListOptions{})), metav1.StatusReasonMethodNotAllowed},
			{
				second(leases.Patch(ctx, "missing", types.MergePatchType, []byte("{}"), metav1.PatchOptions{})),
				metav1.StatusReasonNotFound,
			},
			{getAs("outsider"), metav1.StatusReasonForbidden},
			{getAs("unknown"), metav1.StatusReasonUnauthorized},
			{getAs(""), metav1.StatusReasonUnauthorized},
		} {
			// client-go derives a reason from the status code if it cannot decode the Status.
			if apierrors.ReasonForError(tt.err) != tt.want || apierrors.IsUnexpectedServerError(tt.err) {
				t.Errorf("%s, request %d: got %#v, want a Status with reason %s", contentType, i, tt.err, tt.want)
			}
		}
	}
}

func second[T any](_ T, err error) error { return err }
