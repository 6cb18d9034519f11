package client

import (
	"context"
	"time"
)

// connectToFollower returns a link for a watch. It tries the addresses sequentially and prefers a
// follower, to keep load off the leader. It skips the nodes in excluded, which maps node IDs to the
// errors they returned. If no node is usable, the returned error includes those errors.
func (d *directory) connectToFollower(
	ctx context.Context,
	excluded map[uint64]error,
	timeout time.Duration,
) (*link, error) {
	var leader *link
	failures := &nodeSearch{dir: d}
	tried := make(map[string]bool)
	nodes, _ := d.members()
	needNodeList := len(nodes) == 0 && d.prefer == PreferLearners // to find the learners
	for address := d.nextUntried(tried); address != "" && ctx.Err() == nil; address = d.nextUntried(tried) {
		tried[address] = true
		if leader != nil && d.failedRecently(address) {
			break
		}
		l, err := d.tryConnect(ctx, address, timeout)
		switch {
		case err != nil:
			failures.candidates = append(failures.candidates, &candidate{address: address, err: err})
		case needNodeList:
			l.close()
			needNodeList, tried[address] = false, false
		case excluded[l.welcome.Node] != nil:
			l.close()
			failures.keepCluster = true
			failures.candidates = append(failures.candidates,
				&candidate{address: address, err: excluded[l.welcome.Node]})
		case l.welcome.Node != l.welcome.Leader || d.isSingleNode():
			if leader != nil {
				leader.close()
			}
			return l, nil
		case leader != nil:
			l.close() // a second address of the leader
		default:
			leader = l
		}
	}
	switch {
	case leader != nil:
		return leader, nil
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return nil, failures.error()
}

// tryConnect connects to address within timeout and records whether the attempt succeeded.
func (d *directory) tryConnect(ctx context.Context, address string, timeout time.Duration) (*link, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errTimeout)
	defer cancel()
	l, err := d.open(ctx, address, true, nil)
	d.recordResult(address, err)
	return l, err
}

// nextUntried returns the next address to try, or "" if none is left. Followers come first, then
// the leader, then the addresses that failed recently.
func (d *directory) nextUntried(tried map[string]bool) string {
	_, leader := d.members()
	fallback := ""
	for _, address := range append(d.rankedAddresses(leader), d.rankedAddresses(0)...) {
		switch {
		case tried[address]:
		case !d.failedRecently(address):
			return address
		case fallback == "":
			fallback = address
		}
	}
	return fallback
}
