package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// A keyCommand is one step of a key rotation, applied locally or sent to another member.
type keyCommand struct {
	op     keyOp
	key    Key        // key to install
	id     KeyID      // key to use or remove
	result chan error // buffered channel for the result; nil if the command came from another node
}

type keyOp byte

const (
	opInstall keyOp = 'i'
	opUse     keyOp = 'u'
	opRemove  keyOp = 'r'
)

func (cmd keyCommand) encode() []byte {
	b := []byte{messageKeyCommand, byte(cmd.op)}
	if cmd.op == opInstall {
		return append(b, cmd.key...)
	}
	return append(b, cmd.id[:]...)
}

func decodeKeyCommand(b []byte) (cmd keyCommand, err error) {
	if len(b) < 2 || b[0] != messageKeyCommand {
		return keyCommand{}, errors.New("not a key command")
	}
	cmd.op, b = keyOp(b[1]), b[2:]
	switch cmd.op {
	case opInstall:
		cmd.key = slices.Clone(b)
		return cmd, memberlist.ValidateKey(cmd.key)
	case opUse, opRemove:
		if len(b) != len(cmd.id) {
			return keyCommand{}, errors.New("key command has an invalid key ID")
		}
		cmd.id = KeyID(b)
		return cmd, nil
	}
	return keyCommand{}, fmt.Errorf("unknown key command %q", byte(cmd.op))
}

// applyKeyCommand applies a local or remote command to the keyring and broadcasts the resulting
// metadata, which serves as the confirmation.
func (g *Gossip) applyKeyCommand(cmd keyCommand) {
	var err error
	switch cmd.op {
	case opInstall:
		err = g.opts.Keyring.install(cmd.key)
	case opUse:
		err = g.opts.Keyring.use(cmd.id)
	case opRemove:
		err = g.opts.Keyring.remove(cmd.id)
	}
	g.mu.Lock()
	g.syncKeyMeta()
	g.mu.Unlock()
	g.broadcaster.broadcast()
	if cmd.result != nil {
		cmd.result <- err
	} else if err != nil {
		g.opts.Logger.Warn("failed to apply a gossip key command",
			slog.String("order", string(cmd.op)), slog.Any("error", err))
	}
}

// submitKeyCommand passes a command to Run and waits for the result.
func (g *Gossip) submitKeyCommand(ctx context.Context, cmd keyCommand) error {
	cmd.result = make(chan error, 1)
	select {
	case g.keyCommands <- cmd:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-cmd.result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// syncKeyMeta copies the key IDs from the keyring to this node's metadata. The caller must hold mu
// or have exclusive access to g.
func (g *Gossip) syncKeyMeta() {
	if g.opts.Keyring != nil {
		g.self.Primary, g.self.Keys = g.opts.Keyring.Primary(), g.opts.Keyring.ids()
	}
}

// Errors returned by key rotation.
var (
	// ErrNotEncrypted is returned by a key rotation step if gossip is not encrypted.
	ErrNotEncrypted = errors.New("gossip is not encrypted: start every node with a gossip key")
	// ErrMembersMissing is wrapped by the error of a step for which a required node is unavailable.
	// The rotation would lock that node out.
	ErrMembersMissing = errors.New("some nodes are unavailable")
	// ErrKeyOrder is wrapped by the error of a step whose preceding step is incomplete.
	ErrKeyOrder = errors.New("key rotation steps must run in order (install, use, remove)")
)

// InstallKey adds a decryption key on every member, which is the first step of a rotation. It
// returns once all members have confirmed the key. If ctx is done first, the error names the
// members that have not.
//
// If a peer in required is not a live member, InstallKey fails before making any change, because
// that peer would later be locked out. It also fails if such a peer fails or leaves before
// confirming. The step is idempotent and safe to retry.
func (g *Gossip) InstallKey(ctx context.Context, k Key, required []Peer) error {
	if err := memberlist.ValidateKey(k); err != nil {
		return err
	}
	return g.rotate(ctx, keyCommand{op: opInstall, key: k}, required, nil,
		func(m *Meta) bool { return slices.Contains(m.Keys, k.ID()) })
}

// UseKey makes an installed key the primary key on every member, which is the second step of a
// rotation. It waits and fails like [Gossip.InstallKey].
func (g *Gossip) UseKey(ctx context.Context, id KeyID, required []Peer) error {
	return g.rotate(ctx, keyCommand{op: opUse, id: id}, required,
		func(m *Meta) error {
			if !slices.Contains(m.Keys, id) {
				return fmt.Errorf("%w: %s does not have the key %s yet", ErrKeyOrder, m.Name, id)
			}
			return nil
		},
		func(m *Meta) bool { return m.Primary == id })
}

// RemoveKey removes a key that is no longer any member's primary key, which is the last step of a
// rotation. It waits and fails like [Gossip.InstallKey].
func (g *Gossip) RemoveKey(ctx context.Context, id KeyID, required []Peer) error {
	return g.rotate(ctx, keyCommand{op: opRemove, id: id}, required,
		func(m *Meta) error {
			if m.Primary == id {
				return fmt.Errorf("%w: %s still encrypts with the key %s", ErrKeyOrder, m.Name, id)
			}
			return nil
		},
		func(m *Meta) bool { return !slices.Contains(m.Keys, id) })
}

// rotate runs one step of a rotation. Once all members pass the precondition, which may be nil, it
// sends cmd to each member that has not applied it yet and waits for the confirmations.
func (g *Gossip) rotate(
	ctx context.Context,
	cmd keyCommand,
	required []Peer,
	precondition func(*Meta) error,
	isApplied func(*Meta) bool,
) error {
	if g.opts.Keyring == nil {
		return ErrNotEncrypted
	}
	g.mu.Lock()
	list := g.list
	g.mu.Unlock()
	if list == nil {
		return errors.New("gossip has not started")
	}
	members, err := g.waitUntilReady(ctx, list, required, func(m *Meta) error {
		if precondition == nil || isApplied(m) {
			return nil
		}
		return precondition(m)
	})
	if err != nil {
		return err
	}
	if err := g.submitKeyCommand(ctx, cmd); err != nil {
		return err
	}
	for _, m := range members {
		if m.Peer == g.opts.Self.Peer || isApplied(&m.Meta) {
			continue
		}
		if err := list.SendReliable(
			&memberlist.Node{Name: m.Peer.name(), Addr: m.Address.Addr().AsSlice(), Port: m.Address.Port()},
			cmd.encode()); err != nil {
			return fmt.Errorf("cannot reach %s; it is safe to retry the command: %w", m.Name, err)
		}
	}
	return g.waitUntilApplied(ctx, required, isApplied)
}

const (
	// prevStepTimeout is how long to wait for the members to confirm the previous step, which may
	// have been started on another node.
	prevStepTimeout = 3 * time.Second
	// syncInterval is the time between state syncs with a member whose confirmation is missing, in
	// case its packets were lost.
	syncInterval = prevStepTimeout / 4
)

// waitUntilReady returns the participants once all of them pass the precondition.
func (g *Gossip) waitUntilReady(
	ctx context.Context,
	list *memberlist.Memberlist,
	required []Peer,
	precondition func(*Meta) error,
) ([]Member, error) {
	timeout := time.NewTimer(prevStepTimeout)
	defer timeout.Stop()
	ticker := time.NewTicker(syncInterval)
	defer ticker.Stop()
	for {
		var laggingMember Member
		g.mu.Lock()
		changed := g.membersChanged
		g.mu.Unlock()
		members, err := g.participants(required)
		if err != nil {
			return nil, err
		}
		for _, m := range members {
			if err = precondition(&m.Meta); err != nil {
				laggingMember = m
				break
			}
		}
		if err == nil {
			return members, nil
		}
		select {
		case <-changed:
		case <-ticker.C:
			// Join syncs the full state over TCP. If it fails, the precondition keeps failing.
			_, _ = list.Join([]string{laggingMember.Address.String()})
		case <-timeout.C:
			return nil, err
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// participants returns the live members that take part in a rotation, or an error if a required
// member is missing. If this node belongs to a cluster, only the required members take part. Gossip
// metadata cannot identify a removed node, which may still appear to be joining or starting.
func (g *Gossip) participants(required []Peer) (members []Member, err error) {
	g.mu.Lock()
	cluster := g.self.Cluster
	g.mu.Unlock()
	isClusterMember := cluster != ClusterID{} && slices.Contains(required, g.opts.Self.Peer)
	var missingNames []string
	for _, m := range g.Members() {
		switch {
		case isClusterMember && !slices.Contains(required, m.Peer):
		case m.Status == Alive:
			members = append(members, m)
		case slices.Contains(required, m.Peer):
			missingNames = append(missingNames, m.Name)
		}
	}
	for _, p := range required {
		if !slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Peer == p }) {
			missingNames = append(missingNames, p.name())
		}
	}
	if len(missingNames) > 0 {
		return nil, fmt.Errorf(
			"%w: %s is missing and would be locked out by the rotation: start it, or remove it from the cluster",
			ErrMembersMissing, strings.Join(missingNames, ", "))
	}
	return members, nil
}

// waitUntilApplied blocks until all participants have confirmed a step. It fails if a required
// member becomes unavailable first, because the next step would lock that member out.
func (g *Gossip) waitUntilApplied(ctx context.Context, required []Peer, isApplied func(*Meta) bool) error {
	for {
		g.mu.Lock()
		changed := g.membersChanged
		g.mu.Unlock()
		members, err := g.participants(required)
		if err != nil {
			return fmt.Errorf("the other nodes received the command; retry it later: %w", err)
		}
		var unconfirmed []string
		for _, m := range members {
			if !isApplied(&m.Meta) {
				unconfirmed = append(unconfirmed, m.Name)
			}
		}
		if len(unconfirmed) == 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s has not confirmed yet; it is safe to retry the command",
				context.Cause(ctx), strings.Join(unconfirmed, ", "))
		}
	}
}
