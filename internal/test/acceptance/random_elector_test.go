package acceptance

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/gateway"
)

const (
	tokenAnnotation = "lockd.dev/fencing-token"
	writeAnnotation = "write" // Has a different value in every request.

	jsonPatch  = "application/json-patch+json"
	mergePatch = "application/merge-patch+json"
	applyPatch = "application/apply-patch+yaml"
)

// leaseObject is a Kubernetes Lease.
type leaseObject struct {
	APIVersion string        `json:"apiVersion"`
	Kind       string        `json:"kind"`
	Metadata   leaseMetadata `json:"metadata"`
	Spec       struct {
		Holder  string `json:"holderIdentity"`
		Seconds int    `json:"leaseDurationSeconds"`
	} `json:"spec"`
}

type leaseMetadata struct {
	Name            string            `json:"name"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Annotations     map[string]string `json:"annotations"`
}

// elector is a model of client-go's LeaderElector. After each successful write, it leads for
// retryPeriod plus renewDeadline, counted from the response.
type elector struct {
	gatewayClient
	duration, renewDeadline, retryPeriod time.Duration
	// patchType is the media type with which the leader renews and releases, as Fabric8 and kube-rs
	// do. It is empty for PUT.
	patchType string

	observed   leaseObject
	observedAt time.Time // Time at which observed last changed.
}

// runElector campaigns for a Lease and renews it a few times. The leader then either resigns or
// loses its route to the gateways.
func (a *actor) runElector(ctx context.Context) {
	e := &elector{gatewayClient: a.newGatewayClient(gateway.Kubernetes)}
	if previous := a.lastElectors[e.name]; previous != nil {
		e.hold = previous.hold // The process has one identity, and may still be leading.
	}
	a.lastElectors[e.name] = e
	e.patchType = oneOf(a.rand, "", "", "", jsonPatch, mergePatch, applyPatch)
	e.duration = oneOf(a.rand, time.Second, 2*time.Second, a.maxKeyTTL, a.maxKeyTTL)
	e.renewDeadline, e.retryPeriod = e.duration*10/15, e.duration*2/15 // The proportions of the defaults.
	if longest := e.duration - e.retryPeriod - maxShortfall; longest < e.renewDeadline || a.rand.IntN(3) > 0 {
		e.renewDeadline = longest
	}
	if !e.poll(ctx, time.Now().Add(2*e.retryPeriod), time.Now().Add(settleTime)) {
		return
	}
	for range a.rand.IntN(4) {
		pause(ctx, e.retryPeriod)
		if deadline := e.hold.ValidUntil(); !e.poll(ctx, deadline, deadline) {
			break
		}
	}
	if a.rand.IntN(2) == 0 {
		e.stopRelying()
		deadline := time.Now().Add(e.renewDeadline)
		// client-go does not check the holder of the Lease that it has just read.
		if e.call(ctx, deadline, http.MethodGet, nil) == http.StatusOK {
			a.countIf(e.write(ctx, deadline, http.MethodPut, ""), "Lease release")
		}
	}
}

// poll starts attempts until one succeeds or end has passed. It cancels requests at the deadline.
func (e *elector) poll(ctx context.Context, end, deadline time.Time) bool {
	for ; time.Now().Before(end); pause(ctx, e.retryPeriod) {
		if e.tryAcquireOrRenew(ctx, deadline) {
			token, _ := strconv.ParseUint(e.observed.Metadata.Annotations[tokenAnnotation], 10, 64)
			e.countIf(e.hold.Err() == nil, "Lease renewal")
			e.rely("Lease write", token, time.Now().Add(e.retryPeriod+e.renewDeadline))
			return true
		}
	}
	return false
}

func (e *elector) tryAcquireOrRenew(ctx context.Context, deadline time.Time) bool {
	if e.observed.Spec.Holder == e.identity && e.write(ctx, deadline, http.MethodPut, e.identity) {
		return true
	}
	switch e.call(ctx, deadline, http.MethodGet, nil) {
	case http.StatusNotFound:
		e.observed = leaseObject{}
		return e.write(ctx, deadline, http.MethodPost, e.identity)
	case http.StatusOK:
		hasExpired := time.Since(e.observedAt) > time.Duration(e.observed.Spec.Seconds)*time.Second
		if hasExpired || e.observed.Spec.Holder == e.identity {
			return e.write(ctx, deadline, http.MethodPut, e.identity)
		}
	}
	return false
}

// write sets the holder of the observed Lease, and reports whether it succeeded.
func (e *elector) write(ctx context.Context, deadline time.Time, method, holder string) bool {
	l, id := e.observed, fmt.Sprint("w", e.rand.Uint64())
	l.APIVersion, l.Kind = "coordination.k8s.io/v1", "Lease"
	_, l.Metadata.Name, _ = strings.Cut(e.name, "/")
	l.Metadata.Annotations = map[string]string{writeAnnotation: id}
	l.Spec.Holder, l.Spec.Seconds = holder, int(e.duration.Seconds())
	var body any = l
	if e.patchType != "" && e.observed.Spec.Holder == e.identity {
		method, body = http.MethodPatch, e.newPatch(l)
	}
	end := e.oracle.startWrite(keyValue{e.name, id})
	status := e.call(ctx, deadline, method, body)
	end(status != 0)
	e.countIf(method == http.MethodPatch && status == http.StatusOK, e.patchType)
	return status == http.StatusOK || status == http.StatusCreated
}

// newPatch returns the body of a PATCH request that writes l.
func (e *elector) newPatch(l leaseObject) any {
	switch e.patchType {
	case jsonPatch:
		return []map[string]any{
			{"op": "replace", "path": "/metadata/resourceVersion", "value": l.Metadata.ResourceVersion},
			{"op": "replace", "path": "/metadata/annotations", "value": l.Metadata.Annotations},
			{"op": "replace", "path": "/spec/holderIdentity", "value": l.Spec.Holder},
			{"op": "replace", "path": "/spec/leaseDurationSeconds", "value": l.Spec.Seconds},
		}
	case applyPatch:
		l.Metadata.ResourceVersion = ""
	}
	return l
}

// call sends a request and updates the observed Lease. It returns the status, or 0 if the client
// closed the connection first.
func (e *elector) call(ctx context.Context, deadline time.Time, method string, body any) int {
	status, l := e.roundTrip(ctx, earlier(deadline, e.startRequest(ctx)), method, body)
	e.trace("client: %s: %s %s %v on %s: %d %v after %v",
		e.identity, method, e.name, body, e.via.host, status, l, time.Since(e.sentAt))
	e.countIf(status == 0, "Lease client closes first")
	e.countIf(status == http.StatusGatewayTimeout, "Lease 504")
	switch status {
	case http.StatusOK, http.StatusCreated:
		if l.Metadata.ResourceVersion != e.observed.Metadata.ResourceVersion {
			e.observedAt = time.Now()
		}
		e.observed = l
		e.oracle.checkResourceVersion(e.name, l.Metadata)
		e.oracle.recordObservation(e.name, e.sentAt)
	case http.StatusNotFound:
		e.oracle.recordObservation(e.name, e.sentAt)
	case http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType:
		e.fail("unexpected error", e.name, "%s: %s %s: status %d", e.identity, method, e.name, status)
	default:
		e.via = oneOf(e.rand, e.hosts...)
	}
	return status
}

func (e *elector) roundTrip(ctx context.Context, deadline time.Time, method string, body any) (int, leaseObject) {
	var l leaseObject
	namespace, name, _ := strings.Cut(e.name, "/")
	target := "http://gateway/apis/coordination.k8s.io/v1/namespaces/" + namespace + "/leases"
	if method != http.MethodPost {
		target += "/" + name
	}
	var data []byte
	if body != nil {
		data, _ = json.Marshal(body)
	}
	req, _ := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(data))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", e.patchType)
		req.URL.RawQuery = "fieldManager=" + url.QueryEscape(e.identity)
	}
	if e.hasAccessRules {
		req.Header.Set("Authorization", "Bearer "+e.role.name)
	}
	conn, err := e.dialGateway(ctx, kubernetesPort)
	if err != nil {
		return 0, l
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(deadline)
	_ = req.Write(conn) // After an error, the read fails too.
	response, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		return 0, l
	}
	defer func() { _ = response.Body.Close() }()
	if json.NewDecoder(response.Body).Decode(&l) != nil {
		return 0, l
	}
	return response.StatusCode, l
}

// checkResourceVersion checks that a resource version always identifies the same write.
func (o *oracle) checkResourceVersion(name string, m leaseMetadata) {
	o.mu.Lock()
	defer o.mu.Unlock()
	version, write := keyValue{name, m.ResourceVersion}, m.Annotations[writeAnnotation]
	if previous, ok := o.resourceVersions[version]; ok && previous != write {
		o.w.fail("resource version", name, "%v identifies the writes %q and %q", version, previous, write)
	}
	o.resourceVersions[version] = write
}
