package kubernetes

import (
	"maps"
	"reflect"
	"slices"
	"strings"
)

// This file tracks field managers, so that a server-side apply can remove a field by omitting it.
// The spec of a held Lease needs its duration and times, so only its holder is tracked.

// Names of the tracked fields. A prefix is followed by a key or a UID. They are stored in records.
const (
	holderField      = "holder"
	labelPrefix      = "l:"
	annotationPrefix = "a:"
	ownerPrefix      = "o:"
)

// managers maps each field that only applies have set to their field managers. A field without an
// entry belongs to another kind of write, so no apply removes it.
type managers map[string][]string

// trackedFields returns the values of the tracked fields in a Lease or an applied manifest.
func trackedFields(document object) map[string]any {
	fields := map[string]any{}
	if holder := stringAt(document, holderPath); holder != "" {
		fields[holderField] = holder
	}
	metadata, _ := document["metadata"].(object)
	for name, prefix := range map[string]string{"labels": labelPrefix, "annotations": annotationPrefix} {
		entries, _ := metadata[name].(object)
		for key, value := range entries {
			fields[prefix+key] = value
		}
	}
	owners, _ := metadata[ownersKey].([]any)
	for _, owner := range owners {
		fields[ownerPrefix+uidOf(owner)] = owner
	}
	return fields
}

// removeOmitted removes the fields that belong only to the manager of l, and that it has omitted.
func (m managers) removeOmitted(l *lease) {
	for field, names := range m {
		if _, isApplied := l.applied[field]; isApplied || !slices.Equal(names, []string{l.manager}) {
			continue
		}
		if key, ok := strings.CutPrefix(field, labelPrefix); ok {
			delete(l.Metadata.Labels, key)
		} else if key, ok := strings.CutPrefix(field, annotationPrefix); ok {
			delete(l.Metadata.Annotations, key)
		} else if uid, ok := strings.CutPrefix(field, ownerPrefix); ok {
			l.Metadata.OwnerReferences = slices.DeleteFunc(l.Metadata.OwnerReferences,
				func(owner ownerReference) bool { return owner.UID == uid })
		} else if field == holderField {
			l.Spec.HolderIdentity = ""
		}
	}
}

// managersAfter returns the managers of next, which results from writing l over r. A write that
// changes a value takes the field from its managers. An apply of the same value shares the field.
func (r *record) managersAfter(next *record, l *lease) managers {
	result := managers{}
	before := r.trackedValues()
	for field, value := range next.trackedValues() {
		old, existed := before[field]
		names := slices.Clone(r.Managers[field])
		if !existed || !reflect.DeepEqual(old, value) {
			names = nil
		} else if len(names) == 0 {
			continue
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == l.manager })
		if _, isApplied := l.applied[field]; isApplied {
			names = append(names, l.manager)
		}
		if len(names) > 0 {
			result[field] = names
		}
	}
	return result
}

func (r *record) trackedValues() map[string]any {
	metadata := objectMeta{Labels: r.Labels, Annotations: r.Annotations, OwnerReferences: r.OwnerReferences}
	document, _ := convert[object](lease{Metadata: metadata, Spec: r.Spec}) // a Lease is always valid JSON
	return trackedFields(document)
}

// reduced returns a smaller set: the entry of the holder, or nothing if that is the only one.
//
// A Lease near the size limit can thus lose the manager of its holder. An apply that omits the
// holder then does not release the Lease, and must send an empty holderIdentity instead.
func (m managers) reduced() managers {
	if names := m[holderField]; names != nil && len(m) > 1 {
		return managers{holderField: names}
	}
	return nil
}

// removeEmptyParts removes the parts of an applied manifest that set nothing, such as "labels:"
// without entries. A merge would take their null for the removal of other managers' fields.
func removeEmptyParts(manifest object) {
	if spec, isObject := manifest["spec"].(object); manifest["spec"] == nil || (isObject && len(spec) == 0) {
		delete(manifest, "spec")
	}
	metadata, _ := manifest["metadata"].(object)
	maps.DeleteFunc(metadata, func(_ string, value any) bool { return value == nil })
}
