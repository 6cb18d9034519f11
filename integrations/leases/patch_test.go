//go:build unix

package leases

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/integrations/internal/gatewaytest"
)

// testStrategicPatchMatchesKubernetes adds, changes, reorders and removes owners and labels, with
// patches from the library that kubectl uses.
func testStrategicPatchMatchesKubernetes(t *testing.T, c *gatewaytest.Cluster) {
	e := connect(t, c, c.StartGateway(t), "team", protobufType)
	l, err := e.leases.Create(t.Context(), newLease("strategic", "a"), metav1.CreateOptions{})
	check.OK(t, err)
	for _, owners := range []string{"a", "b a c", "c b a", "c B a", "d a", ""} {
		want := l.DeepCopy()
		want.Labels, want.OwnerReferences = map[string]string{}, nil
		for name := range strings.FieldsSeq(owners) {
			uid := strings.ToLower(name)
			want.Labels[uid] = name
			want.OwnerReferences = append(want.OwnerReferences,
				metav1.OwnerReference{APIVersion: "v1", Kind: "Pod", Name: name, UID: types.UID(uid)})
		}
		before, err := json.Marshal(l)
		check.OK(t, err)
		after, err := json.Marshal(want)
		check.OK(t, err)
		patch, err := strategicpatch.CreateTwoWayMergePatch(before, after, l)
		check.OK(t, err)
		strict := metav1.PatchOptions{FieldValidation: metav1.FieldValidationStrict}
		l, err = e.leases.Patch(t.Context(), l.Name, types.StrategicMergePatchType, patch, strict)
		check.OK(t, err)
		want.ResourceVersion = l.ResourceVersion
		if diff := cmp.Diff(want, l, cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("patch %s:\n%s", patch, diff)
		}
	}
}
