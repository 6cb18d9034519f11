package kubernetes

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/gateway"
)

// servePatch applies a patch to the Lease n, and writes the result under the rules of an update.
func (h *handler) servePatch(ctx context.Context, r *request, n leaseName) error {
	if err := n.validate(); err != nil {
		return err
	}
	p, err := r.readPatch()
	if err != nil {
		return err
	}
	var (
		last    *gateway.Txn
		key     gateway.Key
		written *record
	)
	err = h.gateway.Do(ctx, &r.caller, func(tx *gateway.Txn) (err error) {
		last = tx
		if key, err = tx.Get(n.lock()); err != nil {
			return err
		}
		if key.Held {
			written, err = r.patchHeld(tx, n, key, p)
		} else {
			written, err = r.patchFree(tx, n, p)
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case key.Held:
		r.respond(http.StatusOK, written.lease(n, key.Token))
	default:
		r.respond(http.StatusCreated, written.lease(n, last.Token(n.lock())))
	}
	return nil
}

// patchFree creates the Lease n if p is a server-side apply that refers to no earlier hold.
func (r *request) patchFree(tx *gateway.Txn, n leaseName, p *patch) (*record, error) {
	if p.mediaType != applyPatchType || p.stated(versionPath) != "" || p.stated(uidPath) != "" {
		return nil, notFound(n)
	}
	l, err := r.patched(n, &lease{Metadata: objectMeta{Name: n.name}}, p)
	if err != nil {
		return nil, err
	}
	r.caller.Identity = l.Spec.HolderIdentity
	r.transitions.resume(n, &l.Spec)
	first := newRecord(l, r.origin, time.Now())
	return first, acquire(tx, n, first)
}

// patchHeld renews or releases the Lease n.
func (r *request) patchHeld(tx *gateway.Txn, n leaseName, key gateway.Key, p *patch) (*record, error) {
	current := recordOf(key, time.Now())
	if current.foreign {
		return nil, conflict(n, "%s", whyReadOnly(key, current.Spec.HolderIdentity))
	}
	old := current.lease(n, key.Token)
	l, err := r.patched(n, old, p)
	if err != nil {
		return nil, err
	}
	if uid := l.Metadata.UID; uid != "" && uid != old.Metadata.UID {
		return nil, conflict(n, "metadata.uid %.64q belongs to another hold", uid)
	}
	l.Metadata.ResourceVersion = cmp.Or(l.Metadata.ResourceVersion, old.Metadata.ResourceVersion)
	current.Managers.removeOmitted(l)
	if p.isStepDown(&old.Spec, &l.Spec) {
		return stepDown(tx, n, key, l, r.origin)
	}

	// Any client may change the metadata, but does not gain the right to release.
	from := current.origin
	ttl := l.Spec.duration()
	if p.touchesSpec() || l.Spec.HolderIdentity == "" {
		from = r.origin
		if err := p.checkSender(n, old, l, from.matches(current.origin)); err != nil {
			return nil, err
		}
	} else if p.mediaType == applyPatchType {
		ttl = 0 // a tool that keeps applying a label must not keep a dead holder's Lease alive
	}
	r.caller.Identity = l.Spec.HolderIdentity
	return replace(tx, n, key, l, from, ttl)
}

// stepDown ends a hold after the duration of l, which may move the deadline back. The rules of a
// release apply. Fabric8 stops its work only after the response, so the lock must not be free yet.
// The history therefore shows the hold as expired.
func stepDown(tx *gateway.Txn, n leaseName, key gateway.Key, l *lease, from origin) (*record, error) {
	now := time.Now()
	current, release := recordOf(key, now), *l
	release.Spec.HolderIdentity = ""
	if err := checkUpdate(n, key, current, &release, from); err != nil {
		return nil, err
	}
	next := current.next(l, from, now)
	value, err := next.encode()
	if err != nil {
		return nil, err
	}
	return next, tx.Update(n.lock(), value, next.Spec.duration())
}

// patched returns the validated result of applying p to old.
func (r *request) patched(n leaseName, old *lease, p *patch) (*lease, error) {
	document, err := p.apply(old)
	if err != nil {
		return nil, invalidPatch(n, err)
	}
	// Names must match exactly. Otherwise "Spec" would change the spec without checkSender.
	if err := r.removeUnknownFields(document, func(a, b string) bool { return a == b }); err != nil {
		return nil, invalidPatch(n, err)
	}
	l, err := convert[lease](document)
	if err != nil {
		return nil, invalidPatch(n, err)
	}
	if p.mediaType == applyPatchType {
		l.manager, l.applied = p.fieldManager, trackedFields(p.fields)
	}
	return &l, l.validate(n)
}

// checkSender returns an error unless p, which changes old into l, was meant for the current hold.
// The result of a patch inherits the holder and the resource version, so checkUpdate alone would
// confirm a former leader's renewal of its successor's Lease.
func (p *patch) checkSender(n leaseName, old, l *lease, sameOrigin bool) error {
	holder := old.Spec.HolderIdentity
	// kube-leader-election sends its identity only as the field manager.
	namesHolder := p.stated(holderPath) == holder || p.fieldManager == holder
	hasVersion := p.stated(versionPath) == old.Metadata.ResourceVersion
	isOutdated := !l.Spec.RenewTime.IsZero() && l.Spec.RenewTime.Before(old.Spec.RenewTime.Time)
	switch {
	case l.Spec.HolderIdentity != holder && l.Spec.HolderIdentity != "":
		return heldBy(n, holder)
	case !namesHolder && !hasVersion:
		if p.mediaType == applyPatchType && l.Spec.HolderIdentity == "" {
			return conflict(n, "it is held by %q; an apply that clears or omits holderIdentity releases the Lease, "+
				"so it must contain the current resourceVersion, or name the holder in fieldManager", holder)
		}
		return conflict(n, "it is held by %q; a patch of the spec must contain the current resourceVersion, "+
			"or name the holder in holderIdentity or fieldManager", holder)
	case !namesHolder && !sameOrigin && l.Spec.HolderIdentity != "":
		return conflict(n, "it is held by %q on another host; "+
			"the patch must name the holder in holderIdentity or fieldManager", holder)

	// Without a version, only the holder's clock shows that a later request has overtaken this one.
	case !hasVersion && isOutdated:
		return conflict(n, "the patch has an earlier renewTime than the Lease, and not its current resourceVersion")
	}
	return nil
}

// isStepDown reports whether p is a release by Fabric8, which omits the null holder from its merge
// patch. The rest of that patch starts a new term of one second, which no renewal does. Kubernetes
// keeps the holder for that second.
func (p *patch) isStepDown(old, next *leaseSpec) bool {
	return p.mediaType == mergePatchType && p.stated(versionPath) != "" && p.stated(holderPath) == "" &&
		next.HolderIdentity == old.HolderIdentity && next.LeaseDurationSeconds == 1 && old.LeaseDurationSeconds > 1 &&
		next.AcquireTime.Equal(next.RenewTime.Time) && next.AcquireTime.After(old.AcquireTime.Time)
}
