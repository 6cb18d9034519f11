package kubernetes_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/kubernetes"
	"github.com/lockd/lockd/internal/test/testcluster"
)

var reasons = map[int]string{
	400: "BadRequest", 401: "Unauthorized", 403: "Forbidden", 404: "NotFound", 405: "MethodNotAllowed",
	406: "NotAcceptable", 409: "Conflict", 413: "RequestEntityTooLarge", 415: "UnsupportedMediaType", 422: "Invalid",
}

func TestRejectionsNameTheReason(t *testing.T) {
	const held = `"holderIdentity": "a", "leaseDurationSeconds": 15`
	spec := func(fields string) string {
		return `{"metadata": {"name": "job"}, "spec": {` + held + `, ` + fields + `}}`
	}
	meta := func(fields string) string {
		return `{"metadata": {"name": "job", ` + fields + `}, "spec": {` + held + `}}`
	}
	valid, post := newLease("a", 15).String(), "POST "+collectionPath
	tests := []struct {
		request, header, body string
		code                  int
		message               string
	}{
		{"GET " + collectionPath, "", "", 405, "support list"},
		{"GET /apis/coordination.k8s.io/v1/leases", "", "", 405, "support list"},
		{"GET " + collectionPath + "?watch=true", "", "", 405, "support watch"},
		{"GET /apis/coordination.k8s.io/v1/watch/leases", "", "", 405, "support watch"},
		{"PATCH " + leasePath, "", "{}", 415, "merge-patch+json"},
		{"DELETE " + leasePath, "", "", 405, "lockd break"},
		{"GET " + leasePath + "/status", "", "", 404, "only Leases"},
		{"POST /api/v1/namespaces/ns/events", "", "{}", 404, "only Leases"},
		{"GET " + leasePath + "?watch=1", "", "", 400, `"watch"`},
		{"GET " + leasePath + "?timeout=soon", "", "", 400, "timeout"},
		{"GET " + leasePath + "?%zz", "", "", 400, "query string"},
		{"GET " + collectionPath + "/Job", "", "", 422, "metadata.name"},
		{"GET /apis/coordination.k8s.io/v1/namespaces/a.b/leases/job", "", "", 422, "metadata.namespace"},
		{"PUT " + collectionPath + "/other", "", valid, 400, "does not match"},
		{post + "?dryRun=All", "", valid, 400, `"dryRun"`},
		{post + "?fieldValidation=strict", "", valid, 400, "fieldValidation"},
		{post, "Accept: application/yaml", valid, 406, "application/yaml"},
		{post, "Content-Type: text/plain", valid, 415, "text/plain"},
		{post, "Content-Encoding: gzip", valid, 415, "gzip"},
		{post, "Content-Type: application/vnd.kubernetes.protobuf", valid, 400, "missing prefix"},
		{post, "Authorization: Basic YTpi", valid, 401, "bearer token"},
		{post, "Authorization: Bearer ", valid, 401, "bearer token"},
		{post, "Impersonate-User: root", valid, 400, "impersonation"},
		{post, "Origin: http://example.com", valid, 403, "web pages"},
		{post, "Sec-Fetch-Site: cross-site", valid, 403, "web pages"},
		{post, "Host: example.com:7443", valid, 403, "unknown host"},
		{post, "", "", 400, "invalid Lease"},
		{post, "", valid + "{}", 400, "invalid Lease"},
		{post, "", valid + strings.Repeat(" ", 256<<10), 413, "262144 bytes"},
		{post, "", `{"kind": "ConfigMap"}`, 400, "ConfigMap"},
		{post, "", `{"metadata": {"generateName": "job-"}}`, 422, "generateName"},
		{post, "", meta(`"name": "a/b"`), 422, "metadata.name"},
		{post, "", meta(`"namespace": "other"`), 400, "does not match"},
		{post, "", meta(`"resourceVersion": "1"`), 400, "resourceVersion"},
		{post, "", meta(`"finalizers": ["a"]`), 422, "finalizers"},
		{post, "", meta(`"labels": {"a": "` + "\xff" + `"}`), 400, "UTF-8"},
		{post, "", meta(`"annotations": {"a": "` + strings.Repeat("x", 2048) + `"}`), 413, "limit is 2048"},
		{post + "?fieldValidation=Strict", "", spec(`"leaseDuration": 1`), 400, `"spec.leaseDuration"`},
		{post + "?force=true", "", valid, 400, "force"},
		{post, "", spec(`"renewTime": "today"`), 400, "invalid time"},
		{post, "", spec(`"renewTime": "9999-12-31T23:59:59-01:00"`), 400, "invalid time"},
		{post, "", spec(`"strategy": "OldestEmulationVersion"`), 422, "coordinated"},
		{post, "", spec(`"preferredHolder": "b"`), 422, "coordinated"},
		{post, "", spec(`"leaseTransitions": -1`), 422, "negative"},
		{post, "", newLease("", 15).String(), 422, "only while it is held"},
		{post, "", newLease("a\x1b[2J", 15).String(), 422, "control characters"},
		{post, "", newLease(strings.Repeat("a", 257), 15).String(), 422, "256 bytes"},
		{post, "", newLease("lockd:held", 15).String(), 422, "reserved"},
		{post, "", newLease("a", 0).String(), 422, "between 1 and 2592000"},
		{post, "", newLease("a", 2592001).String(), 422, "between 1 and 2592000"},
	}
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		for _, tt := range tests {
			sender := u
			if name, value, ok := strings.Cut(tt.header, ": "); ok {
				sender = u.withHeader(name, value)
			}
			method, path, _ := strings.Cut(tt.request, " ")
			got := sender.expect(tt.code, reasons[tt.code], method, path, tt.body)
			if !strings.Contains(got.Message, tt.message) {
				t.Errorf("%s %s %.100s: got %q, want %q", tt.request, tt.header, tt.body, got.Message, tt.message)
			}
		}
		u.expectFree()
	})
}

func TestRequestsOfOtherLanguagesAreAccepted(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		const body = `{"metadata": {"name": "job", "creationTimestamp": null, "managedFields": [], "finalizers": []},
			"spec": {"holderIdentity": "a", "leaseDurationSeconds": 2592000, "acquireTime": null, "future": 1,
			"renewTime": "2026-01-02T04:04:05.12+01:00"}}`
		u = u.withHeader("Content-Type", "application/json; charset=utf-8").withHeader("Host", "LocalHost:7443")
		w := u.send("POST", collectionPath+"/?fieldValidation=Warn&fieldManager=x&pretty=true", body)
		if w.Code != 201 || w.Header().Get("Warning") == "" {
			t.Fatalf("got %d %v %s, want 201 with a warning", w.Code, w.Header(), w.Body)
		}
		if got, want := u.update(u.get()).Spec.RenewTime, "2026-01-02T03:04:05.120000Z"; got != want {
			t.Errorf("got renewTime %s, want %s", got, want)
		}
	})
}

func TestResponseHasPreferredFormat(t *testing.T) {
	const protobuf, table = "application/vnd.kubernetes.protobuf", "application/json;as=Table;v=v1;g=meta.k8s.io"
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		u.create(newLease("a", 15))
		for _, tt := range []struct{ path, accept, want string }{
			{leasePath, "*/*", `{"kind":"Lease"`},
			{leasePath, "application/json, " + protobuf, `{"kind":"Lease"`},
			{leasePath, "application/cbor, " + protobuf + ", application/json", "k8s\x00"},
			{leasePath, "application/json;q=0.9, " + protobuf, "k8s\x00"},
			{leasePath, table + ",application/json", `"cells":["job","a","0s","`},
			{leasePath + "-missing", protobuf, "k8s\x00"},
			{leasePath + "-missing", table, `{"kind":"Status"`},
			{"/apis", protobuf + ",*/*", `"kind":"APIGroupList"`},
			{"/version", "", `"gitCommit":"1.2.3"`},
		} {
			w := u.withHeader("Accept", tt.accept).send("GET", tt.path, "")
			isProtobuf := w.Header().Get("Content-Type") == protobuf
			if !strings.Contains(w.Body.String(), tt.want) || isProtobuf != (tt.want == "k8s\x00") {
				t.Errorf("%s with Accept %s: got %v %q, want %q", tt.path, tt.accept, w.Header(), w.Body, tt.want)
			}
		}
	})
}

func TestRequestContinuesTheCallersTrace(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, _ user) {
		const traceID = "0123456789abcdef0123456789abcdef"
		recorder := tracetest.NewSpanRecorder()
		config := clientConfig(c)
		config.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		u := newUser(t, gateway.Options{Client: config})
		u.withHeader("Traceparent", "00-"+traceID+"-0123456789abcdef-01").create(newLease("a", 15))
		for _, span := range recorder.Ended() {
			if span.Name() == "kubernetes create" && span.Parent().TraceID().String() == traceID {
				return
			}
		}
		t.Error("the trace has no span for the request")
	})
}

func TestUnknownFieldsCauseWarnings(t *testing.T) {
	inCluster(t, func(t *testing.T, _ *testcluster.Cluster, u user) {
		const body = `{"metadata": {"name": "job", "labels": {"a": "b"}, "ownerReferences": [{"x": 1}]},
			"spec": {"holderIdentity": "a", "leaseDurationSeconds": 15, "future": {}}}`
		warnings := []string{
			`299 - "unknown field \"metadata.ownerReferences[0].x\""`, `299 - "unknown field \"spec.future\""`,
		}
		for _, tt := range []struct {
			method, path, contentType string
			want                      []string
		}{
			{"POST", collectionPath, "application/json", warnings},
			{"PATCH", leasePath, mergePatch, warnings},
			{"PATCH", leasePath + "?fieldValidation=Ignore", mergePatch, nil},
		} {
			w := u.withHeader("Content-Type", tt.contentType).send(tt.method, tt.path, body)
			if got := w.Header().Values("Warning"); w.Code >= 300 || !slices.Equal(got, tt.want) {
				t.Errorf("%s %s: got %d %q, want success and %q", tt.method, tt.path, w.Code, got, tt.want)
			}
		}
	})
}

func TestRetryAfterDoesNotDelayALeaderThatMustStop(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster, u user) {
		l := u.create(newLease("a", 15))
		g, err := gateway.New(gateway.Options{Client: clientConfig(c)})
		must(t, err)
		stopped, cancel := context.WithCancel(t.Context())
		cancel()
		_ = g.Run(stopped)
		u.handler = kubernetes.NewHandler(g, kubernetes.Options{})
		for _, tt := range []struct{ method, path, body, want string }{
			{"POST", collectionPath, newLease("b", 15).String(), "1"},
			{"PUT", leasePath, l.String(), "1"},
			{"GET", "/readyz", "", "1"},
			{"GET", leasePath, "", ""},
			{"PUT", leasePath, l.with("", 1).String(), ""},
		} {
			w := u.send(tt.method, tt.path, tt.body)
			if got := w.Header().Get("Retry-After"); w.Code != 503 || got != tt.want {
				t.Errorf("%v: got %d with Retry-After %q", tt, w.Code, got)
			}
		}
	})
}
