package checker

import (
	"bytes"
	"fmt"
	"slices"
)

// mergeAppliedLogs checks that all nodes applied the same entries and reached the same states. It
// returns the merged log, in which each entry has the earliest time at which any node applied it.
func mergeAppliedLogs(appliedLogs []*AppliedLog, r *report) []Entry {
	var last uint64
	first := ^uint64(0)
	total := uint64(0)
	for _, a := range appliedLogs {
		total += uint64(len(a.Entries))
		for i := range a.Entries {
			last, first = max(last, a.Entries[i].Index), min(first, a.Entries[i].Index)
		}
	}
	if last == 0 {
		r.add("applied logs", "no node applied any entry")
		return nil
	}
	if last-first >= total {
		text := fmt.Sprintf(
			"log has gaps: the indexes range from %d to %d, but the applied logs contain only %d entries",
			first, last, total)
		r.add("applied logs", text)
		return nil
	}
	log := make([]Entry, last-first+1)
	sources := make([]*AppliedLog, len(log))
	for _, a := range appliedLogs {
		for i := range a.Entries {
			e := &a.Entries[i]
			offset := e.Index - first
			merged := &log[offset]
			if sources[offset] == nil {
				*merged, sources[offset] = *e, a
				continue
			}
			if e.Term != merged.Term || e.Hash != merged.Hash || e.Token != merged.Token ||
				!bytes.Equal(e.Command, merged.Command) {
				r.add("applied logs", fmt.Sprintf("nodes disagree on entry %d", e.Index),
					nodeEntry{sources[offset].Node, merged}, nodeEntry{a.Node, e})
			}
			merged.At = min(merged.At, e.At)
		}
	}
	if gap := slices.Index(sources, nil); gap >= 0 {
		r.add("applied logs", fmt.Sprintf("entry %d is missing from all applied logs, but the log extends to %d",
			first+uint64(gap), last))
		return log[:gap]
	}
	for i := 1; i < len(log); i++ {
		if log[i].Term < log[i-1].Term {
			r.add("applied logs", "term decreases", nodeEntry{sources[i-1].Node, &log[i-1]},
				nodeEntry{sources[i].Node, &log[i]})
		}
	}
	return log
}

// nodeEntry is a log entry as reported by one node. It appears in violation details.
type nodeEntry struct {
	node string
	e    *Entry
}

func (n nodeEntry) String() string {
	e := n.e
	return fmt.Sprintf("%s: entry %d of term %d: token %d, hash %x, applied %s: %s",
		n.node, e.Index, e.Term, e.Token, e.Hash, formatTime(e.At),
		formatCommand(e.Command))
}
