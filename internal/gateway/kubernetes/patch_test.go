package kubernetes_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	jsonPatch      = "application/json-patch+json"
	mergePatch     = "application/merge-patch+json"
	strategicPatch = "application/strategic-merge-patch+json"
	applyPatch     = "application/apply-patch+yaml"

	applyHeader = "apiVersion: coordination.k8s.io/v1\nkind: Lease\n"
	applyJob    = applyHeader + "metadata: {name: job}\n"
)

// A patch is a PATCH request. In its body, VERSION stands for a resource version and NOW for the
// current time.
type patch struct{ contentType, query, body string }

// of returns the patch that a client sends after it has read l.
func (p patch) of(l object) patch {
	now := time.Now().UTC().Format(time.RFC3339Nano)
	p.body = strings.NewReplacer("VERSION", l.Metadata.ResourceVersion, "NOW", now).Replace(p.body)
	return p
}

func (u user) patch(code int, p patch) object {
	u.t.Helper()
	u = u.withHeader("Content-Type", p.contentType)
	return u.expect(code, reasons[code], "PATCH", leasePath+"?"+p.query, p.body)
}

func withVersion(contentType, spec string) patch {
	return patch{contentType, "", `{"metadata": {"resourceVersion": "VERSION"}, "spec": {` + spec + `}}`}
}

const stepDown = `"leaseDurationSeconds": 1, "acquireTime": "NOW", "renewTime": "NOW"`

// electors contains the patches with which clients with the identity "a" renew and release.
var electors = map[string]struct{ renew, release patch }{
	"Fabric8": {
		withVersion(mergePatch, `"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": "NOW"`),
		withVersion(mergePatch, stepDown),
	},
	"older Fabric8": {
		withVersion(strategicPatch, `"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": "NOW"`),
		withVersion(strategicPatch, `"holderIdentity": "", `+stepDown),
	},
	"kube-leader-election": {
		patch{mergePatch, "&fieldManager=a", `{"spec": {"leaseDurationSeconds": 15, "renewTime": "NOW"}}`},
		patch{mergePatch, "&fieldManager=a", `{"spec": {"holderIdentity": "", ` + stepDown + `}}`},
	},
	"version only": {
		withVersion(mergePatch, `"renewTime": "NOW"`), withVersion(mergePatch, `"holderIdentity": null`),
	},
	"JSON patch": {
		patch{jsonPatch, "", `[{"op": "replace", "path": "/spec",
			"value": {"holderIdentity": "a", "leaseDurationSeconds": 15}}]`},
		patch{jsonPatch, "", `[{"op": "add", "path": "/metadata/resourceVersion", "value": "VERSION"},
			{"op": "remove", "path": "/spec/holderIdentity"}]`},
	},
	"apply": {
		patch{applyPatch, "fieldManager=x&force=true", applyJob + "spec:\n  holderIdentity: a\n  renewTime: NOW"},
		patch{applyPatch, "fieldManager=a", applyJob + "spec:\n  holderIdentity: ''\n  renewTime: NOW"},
	},
}

// forEachElector runs f with a Lease that "a" has held for a second.
func forEachElector(t *testing.T, f func(u user, l object, renew, release patch)) {
	for name, e := range electors {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(_ *testing.T, _ *testcluster.Cluster, u user) {
				l := u.create(newLease("a", 15))
				advance(time.Second)
				f(u, l, e.renew, e.release)
			})
		})
	}
}

func TestPatchRenewsAndReleases(t *testing.T) {
	forEachElector(t, func(u user, l object, renew, release patch) {
		for range 3 {
			renewed := u.patch(200, renew.of(u.get()))
			advance(14 * time.Second)
			if got := u.get(); !cmp.Equal(got, renewed) || got.token() != l.token() {
				u.t.Fatalf("got %v, want %v with token %s", got, renewed, l.token())
			}
		}
		elsewhere := u
		elsewhere.address = "192.0.2.2:1000"
		elsewhere.patch(403, release.of(u.get()))
		if released := u.patch(200, release.of(u.get())); release == electors["Fabric8"].release {
			u.expectStepDown(released)
		}
		u.expectFree()
	})
}

// expectStepDown checks that the hold l excludes candidates for one more second, and then ends.
func (u user) expectStepDown(l object) {
	u.t.Helper()
	advance(990 * time.Millisecond)
	u.expect(409, "AlreadyExists", "POST", collectionPath, newLease("b", 15).String())
	if got := u.get(); !cmp.Equal(got, l) || got.Spec.Holder != "a" || got.Spec.Seconds != 1 {
		u.t.Errorf("got %v, want %v with the holder a and a duration of 1", got, l)
	}
	advance(210 * time.Millisecond)
	u.expectFree()
}

// Fabric8 calls onStopLeading after the response to its release.
func TestStepDownLeavesASecondToStop(t *testing.T) {
	stepDownAfter := func(u user, prepare func(l object)) object {
		l := u.create(newLease("a", 15))
		advance(time.Second)
		prepare(l)
		return u.patch(200, electors["Fabric8"].release.of(l))
	}
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		u.expectStepDown(stepDownAfter(u, func(object) {}))
		u.expectStepDown(stepDownAfter(u, func(object) { advance(13500 * time.Millisecond) }))
		startBreak := func(l object, grace time.Duration) {
			token, err := strconv.ParseUint(l.token(), 10, 64)
			must(t, err)
			operator := nativeClient(t, c, "operator")
			must(t, operator.Break(t.Context(), lockName, token, client.BreakOptions{Grace: grace}))
			advance(10 * time.Second) // the renew deadline
		}
		u.expectStepDown(stepDownAfter(u, func(l object) { startBreak(l, time.Hour) }))

		// After the grace period, the cluster rejects a new deadline, so the old one applies.
		l := u.create(newLease("a", 15))
		startBreak(l, time.Second)
		u.patch(409, electors["Fabric8"].release.of(l))
		advance(4900 * time.Millisecond)
		u.get()
		advance(time.Second)

		// After LeaderElector.release, the elector keeps running and renews the Lease.
		u.patch(200, electors["Fabric8"].renew.of(stepDownAfter(u, func(object) {})))
		advance(14 * time.Second)
		u.get()
	})
}

// client-go sends the same times and duration as Fabric8, but also an empty holder.
func TestReleaseByClientGoFreesTheLeaseAtOnce(t *testing.T) {
	inCluster(t, func(_ *testing.T, _ *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15)).with("", 1)
		advance(time.Second)
		now := time.Now().UTC().Format(time.RFC3339)
		l.Spec.AcquireTime, l.Spec.RenewTime = now, now
		u.update(l)
		u.create(newLease("b", 15))
	})
}

func TestFormerLeaderCannotPatchItsSuccessor(t *testing.T) {
	forEachElector(t, func(u user, l object, renew, release patch) {
		advance(time.Minute)
		successor := u.create(newLease("b", 15)) // on the same host
		advance(time.Second)
		u.patch(409, renew.of(l))
		u.patch(409, release.of(l))

		u.address = "192.0.2.2:1000"
		u.patch(409, renew.of(successor))
		if diff := cmp.Diff(successor, u.get()); diff != "" {
			u.t.Errorf("the successor's Lease has changed:\n%s", diff)
		}
	})
}

func TestDelayedPatchDoesNotRelease(t *testing.T) {
	forEachElector(t, func(u user, l object, renew, release patch) {
		delayed := release.of(l)
		advance(time.Second)
		u.patch(200, renew.of(l))
		u.patch(409, delayed)
		advance(time.Minute)
		u.create(newLease("a", 15))
		u.patch(409, delayed)
	})
}

func TestShortRenewalIsNotARelease(t *testing.T) {
	inCluster(t, func(_ *testing.T, _ *testcluster.Cluster, u user) {
		for _, spec := range []string{
			`"holderIdentity": "a", ` + stepDown,
			`"leaseDurationSeconds": 1, "renewTime": "NOW"`,
			`"leaseDurationSeconds": 1`,
		} {
			l := u.create(newLease("a", 15))
			advance(time.Second)
			l = u.patch(200, withVersion(mergePatch, spec).of(l))
			advance(13 * time.Second)
			u.update(l.with("", 1))
		}
	})
}

func TestApplyAcquiresOnlyAFreeLease(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		apply := func(holder, metadata string) patch {
			const body = applyHeader + "metadata: {name: job, %s}\nspec: {holderIdentity: %q, leaseDurationSeconds: 9}"
			return patch{applyPatch, "fieldManager=x&force=true", fmt.Sprintf(body, metadata, holder)}
		}
		u.patch(404, patch{mergePatch, "", newLease("a", 15).String()})
		u.patch(404, apply("a", "resourceVersion: '1'"))
		u.patch(404, apply("a", "uid: old"))
		u.patch(422, apply("", ""))
		l := u.patch(201, apply("a", "labels: {day: 2026-01-02}"))
		if got := u.get(); !cmp.Equal(got, l) || l.Metadata.Labels["day"] != "2026-01-02" {
			t.Errorf("got %v, want %v with the label as written", got, l)
		}
		u.patch(409, apply("b", ""))
		native := nativeClient(t, c, "a")
		info, err := native.Get(t.Context(), lockName)
		must(t, err)
		if got := info.Holders[0].Identity; got != "a" {
			t.Errorf("the lock's holder is %q, want a", got)
		}

		u.update(l.with("", 1))
		_, err = native.TryLock(t.Context(), lockName)
		must(t, err)
		u.patch(409, apply("a", ""))
	})
}

func TestLabelPatchDoesNotTransferTheRightToRelease(t *testing.T) {
	inCluster(t, func(_ *testing.T, _ *testcluster.Cluster, holder user) {
		holder.create(newLease("a", 15))
		other := holder
		other.address = "192.0.2.2:1000"
		l := other.patch(200, patch{mergePatch, "", `{"metadata": {"labels": {"a": "b"}}, "Spec": null}`})
		other.expect(403, "Forbidden", "PUT", leasePath, l.with("", 1).String())
		holder.patch(200, patch{jsonPatch, "", `[{"op": "test", "path": "/spec/holderIdentity", "value": "a"},
			{"op": "replace", "path": "/spec/holderIdentity", "value": ""}]`})
		holder.expectFree()
	})
}

func TestApplyOfAnEmptySpecKeepsTheLease(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		u.create(newLease("a", 15))
		if l := u.patch(200, patch{applyPatch, "fieldManager=a", applyJob + "spec:\n"}); l.Spec.Holder != "a" {
			t.Errorf("got %v, want the holder a", l)
		}
	})
}

func TestPatchRejectionsNameTheReason(t *testing.T) {
	const manager = "fieldManager=a"
	repeat := func(op string, n int) string { return "[" + strings.Repeat(op+",", n-1) + op + "]" }
	const double = `{"op": "copy", "from": "/metadata", "path": "/metadata/a"},
		{"op": "copy", "from": "/metadata", "path": "/metadata/b"}`
	tests := []struct {
		contentType, query, body string
		code                     int
		message                  string
	}{
		{mergePatch, "", `{"spec": {"leaseDurationSeconds": 15}}`, 409, "fieldManager"},
		{mergePatch, "", `{"spec": null}`, 409, "fieldManager"},
		{mergePatch, manager, `{"metadata": {"uid": "old"}}`, 409, "uid"},
		{mergePatch, manager, `{"metadata": {"resourceVersion": "1"}}`, 409, "modified"},
		{mergePatch, manager, `{"metadata": {"name": "other"}}`, 400, "does not match"},
		{mergePatch, manager, `{"spec": {"holderIdentity": "b"}}`, 409, "held by"},
		{mergePatch, manager, `{"spec": {"leaseDurationSeconds": null}}`, 422, "between 1 and"},
		{mergePatch, manager, `{"spec": {"leaseDurationSeconds": "1"}}`, 422, "leaseDurationSeconds"},
		{mergePatch, "fieldValidation=Strict", `{"future": 1}`, 422, "future"},
		{mergePatch, "force=true", `{}`, 400, "force"},
		{mergePatch, "", `null`, 400, "object"},
		{mergePatch, "", "{\"a\": \"\xff\"}", 400, "UTF-8"},
		{mergePatch, "", "{}" + strings.Repeat(" ", 16<<10), 413, "16384 bytes"},
		{strategicPatch, "", `{"$patch": "replace", "metadata": {"name": "job"}}`, 409, "fieldManager"},
		{strategicPatch, "", `{"metadata": {"$retainKeys": []}}`, 422, "$retainKeys"},
		{strategicPatch, "", `{"metadata": {"ownerReferences": [{}]}}`, 422, "uid"},
		{jsonPatch, "", `[{"op": "replace", "path": "/spec/leaseTransitions", "value": 0}]`, 409, "fieldManager"},
		{jsonPatch, "", `[{"op": "move", "from": "/spec", "path": "/metadata/x"}]`, 409, "fieldManager"},
		{jsonPatch, "", `[{"op": "test", "path": "/spec/holderIdentity", "value": "b"}]`, 422, "test failed"},
		{jsonPatch, "", `[{"op": "add", "path": "/x", "value": [1]},
			{"op": "test", "path": "/x", "value": [null]}]`, 422, "patch"},
		{jsonPatch, "", `[{"op": "move", "from": "/", "path": "/a"}]`, 400, "invalid path"},
		{jsonPatch, "", `{}`, 400, "array"},
		{jsonPatch, "", repeat(double, 32), 422, "limit 16384"},
		{jsonPatch, "", repeat(double, 33), 400, "64 operations"},
		{jsonPatch, "", strings.Repeat("[", 17) + strings.Repeat("]", 17), 400, "16 levels"},
		{applyPatch, "", applyJob, 400, "fieldManager"},
		{applyPatch, manager + "&force=maybe", applyJob, 400, "force"},
		{applyPatch, manager, "spec: {}", 400, "apiVersion"},
		{applyPatch, manager, applyJob + "a: &a [1]\nb: *a", 400, "aliases"},
		{applyPatch, manager, applyJob + "kind: Lease", 400, "line 4"},
		{applyPatch, manager, applyJob + "---\n" + applyJob, 400, "one YAML document"},
	}
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15))
		for _, tt := range tests {
			got := u.patch(tt.code, patch{tt.contentType, tt.query, tt.body})
			if !strings.Contains(got.Message, tt.message) {
				t.Errorf("%.100s: got %q, want %q", tt.body, got.Message, tt.message)
			}
		}
		u.update(l)
	})
}
