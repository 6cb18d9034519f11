package kubernetes

import (
	"net/http/httptest"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// FuzzPatch checks that a patch gives the same result each time, and that touchesSpec detects every
// change to the spec.
func FuzzPatch(f *testing.F) {
	for _, seed := range []string{
		`[{"op":"copy","from":"/spec","path":"/metadata/x"},{"op":"test","path":"","value":null}]`,
		`[{"op":"add","path":"/metadata/labels","value":{"a":"b"}},{"op":"remove","path":"/metadata/labels/a"}]`,
		`[{"op":"replace","path":"","value":null},{"op":"add","path":"/0","value":[null]}]`,
		`{"metadata":{"$setElementOrder/ownerReferences":[{"uid":"1"}],"ownerReferences":[{"uid":"1","x":1}]}}`,
		`{"ſpec":{"holderIdentity":""},"metadata":{"labels":{"$patch":"replace"}}}`,
		"apiVersion: coordination.k8s.io/v1\nkind: Lease\nspec:\n  renewTime: 2026-01-02T03:04:05Z\n",
	} {
		f.Add([]byte(seed))
	}
	n := leaseName{"ns", "job"}
	old := (&record{Spec: leaseSpec{HolderIdentity: "a", LeaseDurationSeconds: 15}}).lease(n, 1)
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, mediaType := range []string{jsonPatchType, mergePatchType, strategicPatchType, applyPatchType} {
			p, r := &patch{mediaType: mediaType}, &request{w: httptest.NewRecorder()}
			if len(body) > maxPatchSize || p.decode(body) != nil {
				continue
			}
			l, err := r.patched(n, old, p)
			if err != nil {
				continue
			}
			if (l.Spec != old.Spec || p.stated(holderPath) != "") && !p.touchesSpec() {
				t.Errorf("%s: undetected change of the spec to %+v", mediaType, l.Spec)
			}
			again, _ := r.patched(n, old, p)
			if diff := cmp.Diff(l, again, cmp.AllowUnexported(lease{})); diff != "" {
				t.Errorf("%s: the second result differs:\n%s", mediaType, diff)
			}
		}
	})
}
