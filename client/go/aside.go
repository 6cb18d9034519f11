package client

import (
	"context"
	"time"
)

// aside returns a link to a node that is not to be passed over, and is not the leader if there is another: who only listens leaves it to its work.
// It tries one address after the other. The error has what the nodes have said that are passed over.
func (d *directory) aside(ctx context.Context, passed map[uint64]error, patience time.Duration) (*link, error) {
	var leader *link
	refused := &search{dir: d}
	tried := make(map[string]bool)
	nodes, _ := d.list()
	asks := len(nodes) == 0 && d.prefer == PreferLearners // which nodes are learners
	for address := d.untried(tried); address != "" && ctx.Err() == nil; address = d.untried(tried) {
		if tried[address] = true; leader != nil && d.held(address) {
			break
		}
		l, err := d.within(ctx, address, patience)
		switch {
		case err != nil:
			refused.places = append(refused.places, &place{address: address, err: err})
		case asks:
			l.close()
			asks, tried[address] = false, false
		case passed[l.welcome.Node] != nil:
			l.close()
			refused.keepCluster = true
			refused.places = append(refused.places, &place{address: address, err: passed[l.welcome.Node]})
		case l.welcome.Node != l.welcome.Leader || d.alone():
			if leader != nil {
				leader.close()
			}
			return l, nil
		case leader != nil:
			l.close() // the same under another address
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
	return nil, refused.error()
}

// within connects to an address, and notes whether it answers in time.
func (d *directory) within(ctx context.Context, address string, patience time.Duration) (*link, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, errSilent)
	defer cancel()
	l, err := d.open(ctx, address, true, nil)
	d.outcome(address, err)
	return l, err
}

// untried returns the next address to try: that of the leader behind the others, those that did not answer of late last.
func (d *directory) untried(tried map[string]bool) string {
	_, leader := d.list()
	last := ""
	for _, address := range append(d.order(leader), d.order(0)...) {
		switch {
		case tried[address]:
		case !d.held(address):
			return address
		case last == "":
			last = address
		}
	}
	return last
}
