package kubernetes

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/gateway"
)

const (
	// tokenAnnotation is the annotation that contains the fencing token, in decimal.
	tokenAnnotation = "lockd.dev/fencing-token"

	// foreignPrefix starts the holder identity of a lock that is in use through another interface.
	// Clients may not use it, so a candidate cannot mistake such a hold for its own.
	foreignPrefix = "lockd:"

	// foreignDurationSeconds is the duration that is reported for such a hold.
	foreignDurationSeconds = 15
)

// A record is the part of a Lease that is stored, as JSON, in the value of its key. Gateways of
// different versions share records, so fields may only be added.
type record struct {
	Spec            leaseSpec         `json:"spec"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
	OwnerReferences []ownerReference  `json:"ownerReferences,omitempty"`
	Created         time.Time         `json:"created"`
	Revision        uint64            `json:"revision"` // number of writes under the key's token
	Managers        managers          `json:"managers,omitempty"`
	origin                            // source of the last write

	foreign bool // the record describes a hold that is not a Lease, and is not stored
}

// newRecord returns the first record of a hold.
func newRecord(l *lease, from origin, now time.Time) *record {
	first := record{Created: now.UTC().Truncate(time.Second), Spec: leaseSpec{AcquireTime: microTime{now}}}
	return first.next(l, from, now)
}

// next returns the record that replaces r when a client writes l. It fills in missing
// times, because the Java client treats a Lease without them as free.
func (r *record) next(l *lease, from origin, now time.Time) *record {
	next := &record{
		Spec:            l.Spec,
		Labels:          l.Metadata.Labels,
		Annotations:     maps.Clone(l.Metadata.Annotations),
		OwnerReferences: l.Metadata.OwnerReferences,
		Created:         r.Created,
		Revision:        r.Revision + 1,
		origin:          from,
	}
	delete(next.Annotations, tokenAnnotation)
	// client-go keeps sending the 0 with which it created the Lease.
	next.Spec.LeaseTransitions = cmp.Or(next.Spec.LeaseTransitions, r.Spec.LeaseTransitions)
	if next.Spec.AcquireTime.IsZero() {
		next.Spec.AcquireTime = r.Spec.AcquireTime
	}
	if next.Spec.RenewTime.IsZero() {
		next.Spec.RenewTime = microTime{now}
	}
	if len(r.Managers) > 0 || l.manager != "" {
		next.Managers = r.managersAfter(next, l)
	}
	return next
}

// recordOf returns the record of a key that is held.
func recordOf(key gateway.Key, now time.Time) *record {
	var r record
	if !key.Foreign && json.Unmarshal(key.Value, &r) == nil && r.Spec.HolderIdentity != "" {
		return &r
	}
	// The renewal time is always current, so candidates do not consider the hold expired.
	return &record{foreign: true, Spec: leaseSpec{
		HolderIdentity:       foreignPrefix + cmp.Or(key.Holder, "held"),
		LeaseDurationSeconds: foreignDurationSeconds,
		AcquireTime:          microTime{now},
		RenewTime:            microTime{now},
	}}
}

// encode returns the value of the key.
func (r *record) encode() ([]byte, error) {
	value, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode Lease: %w", err)
	}
	// The managers and the host ID do not count toward the limit, so a Lease that an earlier
	// release accepted stays renewable.
	if len(value) > gateway.MaxValueLen && len(r.Managers) > 0 {
		shorter := *r
		shorter.Managers = r.Managers.reduced()
		return shorter.encode()
	}
	if len(value) > gateway.MaxValueLen && r.HostID != "" {
		shorter := *r
		shorter.HostID = ""
		return shorter.encode()
	}
	if len(value) > gateway.MaxValueLen {
		return nil, newStatus(http.StatusRequestEntityTooLarge, "RequestEntityTooLarge",
			"the Lease has %d bytes with its labels and annotations; the limit is %d", len(value), gateway.MaxValueLen)
	}
	return value, nil
}

// resourceVersion returns a decimal number that increases with every write to a Lease, also from
// one hold to the next.
func (r *record) resourceVersion(token uint64) string {
	return fmt.Sprintf("%d%012d", token, r.Revision)
}

// lease returns the object that clients see for a hold with the given token.
func (r *record) lease(n leaseName, token uint64) *lease {
	annotations := map[string]string{}
	maps.Copy(annotations, r.Annotations)
	if !r.foreign && r.Spec.HolderIdentity != "" {
		annotations[tokenAnnotation] = strconv.FormatUint(token, 10)
	}
	id := sha256.Sum256(fmt.Appendf(nil, "%s %d", n.lock(), token))
	return &lease{
		Kind: leaseKind, APIVersion: groupVersion,
		Metadata: objectMeta{
			Name:              n.name,
			Namespace:         n.namespace,
			UID:               fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16]),
			ResourceVersion:   r.resourceVersion(token),
			CreationTimestamp: r.Created,
			Labels:            r.Labels,
			Annotations:       annotations,
			OwnerReferences:   r.OwnerReferences,
		},
		Spec: r.Spec,
	}
}
