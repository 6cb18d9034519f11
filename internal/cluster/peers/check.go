package peers

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// PeerCheck is one other node as this one reaches it. An empty error: it answers, or the node does not tell that it has such a port.
type PeerCheck struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Version string `json:"version,omitempty"`      // empty: it did not tell
	Rules   string `json:"access_rules,omitempty"` // differs between different access rules; "none": it has none; empty: it did not tell

	Raft        string `json:"raft"` // addresses
	Client      string `json:"client,omitempty"`
	Gossip      string `json:"gossip,omitempty"`
	RaftError   string `json:"raft_error,omitempty"`
	ClientError string `json:"client_error,omitempty"`
	UDPError    string `json:"gossip_udp_error,omitempty"`
	TCPError    string `json:"gossip_tcp_error,omitempty"`

	// RaftErrorCode is the code of RaftError, if it has one.
	RaftErrorCode ErrorCode `json:"raft_error_code,omitempty"`

	Clock ClockCheck `json:"clock"`
}

// ClockCheck compares two clocks.
type ClockCheck struct {
	Known       bool          `json:"known"`
	Ahead       time.Duration `json:"ahead_ns"`       // of the other one's wall clock
	Uncertainty time.Duration `json:"uncertainty_ns"` // of that
	Faster      float64       `json:"faster"`         // by which part the other one's monotonic clock runs faster
	Uncertain   float64       `json:"uncertain"`      // of that
}

// Reading is what a node tells of its clocks, and of its build.
type Reading struct {
	Wall    time.Time     `json:"wall"`
	Up      time.Duration `json:"up"` // monotonic, since some moment
	Version string        `json:"version"`
	// Of the cluster version. Builds that know none tell nothing of it, and apply the first one.
	Peer    raft.PeerID `json:"peer,omitzero"`                 // who tells this
	Cluster uint64      `json:"cluster_version,omitempty"`     // by which it applies entries
	Applies uint64      `json:"applies,omitempty"`             // the newest that it can apply
	Hold    uint64      `json:"max_cluster_version,omitempty"` // the newest that its configuration allows; 0: any
	Rules   string      `json:"access_rules,omitempty"`        // see PeerCheck
}

// other is another node, as the configuration or gossip tells of it.
type other struct {
	name         string
	id           raft.PeerID
	raft, client string
	member       *membership.Member // nil: gossip does not know it
}

// Checker finds out how well this node reaches others.
type Checker struct {
	Self      raft.PeerID
	Directory *Directory
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	Transport *tcp.Transport     // nil: this node has no cluster yet, and nobody answers its questions
	Gossip    *membership.Gossip // nil: there is none
}

// Check tries every way to every other node, and returns what it has found by the names of the nodes. It takes a few seconds. The configuration is
// empty for a node that has no cluster yet.
func (k *Checker) Check(ctx context.Context, c raft.Config) []PeerCheck {
	others := k.others(c)
	checks := make([]PeerCheck, len(others))
	var checking sync.WaitGroup
	for i, o := range others {
		checking.Go(func() { checks[i] = k.check(ctx, o) })
	}
	checking.Wait()
	return checks
}

// others returns the nodes of the configuration, and those that gossip sees alive, by name.
func (k *Checker) others(c raft.Config) (list []other) {
	for _, p := range c.Peers() {
		o := other{name: k.Directory.Name(p.ID), id: p.ID, raft: p.Address}
		if known, ok := k.Directory.Lookup(p.ID.Node); ok {
			o.client = known.Address
		}
		list = append(list, o)
	}
	var members []membership.Member
	if k.Gossip != nil {
		members = k.Gossip.Members()
	}
	for _, m := range members {
		id := IDOf(m.Peer)
		i := slices.IndexFunc(list, func(o other) bool { return o.id == id })
		if i < 0 && m.Status != membership.Alive {
			continue
		}
		if i < 0 {
			list = append(list, other{name: m.Name, id: id, raft: m.Raft})
			i = len(list) - 1
		}
		list[i].member, list[i].client = &m, cmp.Or(list[i].client, m.Client)
	}
	list = slices.DeleteFunc(list, func(o other) bool { return o.id == k.Self })
	slices.SortFunc(list, func(a, b other) int { return strings.Compare(a.name+a.raft, b.name+b.raft) })
	return list
}

func (k *Checker) check(ctx context.Context, o other) PeerCheck {
	c := PeerCheck{Name: o.name, ID: o.id.String(), Raft: o.raft, Client: o.client}
	var ways sync.WaitGroup
	if o.member != nil {
		c.Gossip = o.member.Address.String()
		ways.Go(func() {
			udp, tcp := k.Gossip.Reach(*o.member)
			c.UDPError, c.TCPError = said(udp), said(tcp)
		})
	}
	if o.client != "" {
		ways.Go(func() { c.ClientError = said(k.knock(ctx, o.client)) })
	}
	ways.Go(func() {
		err := k.compareClocks(ctx, o, &c)
		c.RaftError, c.RaftErrorCode = said(err), CodeOf(err)
	})
	ways.Wait()
	return c
}

func said(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// knock connects, and no more.
func (k *Checker) knock(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, AskTime)
	defer cancel()
	conn, err := k.Dial(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// How clocks are compared: the quickest of some readings, twice, with time between them to see how fast they run.
const (
	clockReadings = 5
	clockApart    = 2 * time.Second
)

// compareClocks asks a node for its clocks, at its Raft port.
func (k *Checker) compareClocks(ctx context.Context, o other, c *PeerCheck) error {
	if k.Transport == nil {
		return k.knock(ctx, o.raft) // whoever has no cluster yet is known to nobody
	}
	by, err := k.Transport.Probe(ctx, o.raft)
	switch {
	case err != nil:
		return err
	case by.ID != o.id:
		return errors.New("another node answers there: " + by.ID.String())
	}
	first, err := k.readClock(ctx, o.raft)
	if _, declined := errors.AsType[*tcp.DeclinedError](err); declined {
		return nil // a version that knows nothing of this; it was reached
	}
	if err != nil {
		return err
	}
	c.Version, c.Rules = first.told.Version, first.told.Rules
	apart := time.NewTimer(clockApart)
	defer apart.Stop()
	select {
	case <-apart.C:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	second, err := k.readClock(ctx, o.raft)
	if err != nil {
		return err
	}
	c.Clock = compare(first, second)
	return nil
}

// clockReading is a reading of another node's clocks, at some moment from which this one's is not further than off.
type clockReading struct {
	told *Reading
	at   time.Time
	off  time.Duration
}

func (k *Checker) readClock(ctx context.Context, address string) (best clockReading, err error) {
	for range clockReadings {
		asked := time.Now()
		ctx, cancel := context.WithTimeout(ctx, AskTime)
		r, err := Ask(ctx, k.Transport, address, Question{Clock: true})
		cancel()
		if err != nil {
			return clockReading{}, err
		}
		if r.Clock == nil {
			return clockReading{}, &tcp.DeclinedError{Reason: "it tells no time"}
		}
		if off := time.Since(asked) / 2; best.told == nil || off < best.off {
			best = clockReading{r.Clock, asked.Add(off), off}
		}
	}
	return best, nil
}

func compare(first, second clockReading) ClockCheck {
	c := ClockCheck{Known: true, Ahead: second.told.Wall.Sub(second.at.Round(0)), Uncertainty: second.off}
	here, there := second.at.Sub(first.at), second.told.Up-first.told.Up
	if here > 0 && there > 0 { // less: it was started anew meanwhile
		c.Faster = float64(there)/float64(here) - 1
		c.Uncertain = float64(first.off+second.off) / float64(here)
	}
	return c
}
