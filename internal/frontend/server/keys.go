package server

import (
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/locktable"
)

func keyNames(m *wire.UpdateKeys) []string {
	names := make([]string, len(m.Keys))
	for i := range m.Keys {
		names[i] = m.Keys[i].Name
	}
	return names
}

// mayUpdateWithoutHold reports whether an identity that may not hold the named lock may make the
// change that m makes to it. Like a native client, it can still release its own hold.
func mayUpdateWithoutHold(s *Server, identity *access.Identity, m wire.Message, name string) bool {
	keys := m.(*wire.UpdateKeys).Keys //nolint:errcheck // ensured by requestTypes
	u := keys[slices.IndexFunc(keys, func(u wire.KeyUpdate) bool { return u.Name == name })]
	if u.Action == locktable.KeyCheck {
		return maySee(identity, name)
	}
	return u.Action == locktable.KeyDelete && u.Token != 0 && u.Token == s.ownKey(identity, name)
}

// ownKey returns the token of the identity's key on the named lock, or 0 if it has none.
func (s *Server) ownKey(identity *access.Identity, name string) (token uint64) {
	s.opts.State.View(func(t *locktable.Table) {
		if key := t.Key(name, 0); key.IsKey && key.Account == identity.Name {
			token = key.Token
		}
	})
	return token
}

func convertUpdateKeys(m *wire.UpdateKeys) (commandInfo, *locktable.UpdateKeys) {
	info := sessionCommandInfo(m.ID, m.Trace, &m.Request, "")
	cmd := &locktable.UpdateKeys{Request: toTableRequest(&m.Request), Metadata: m.Metadata, Guard: m.Guard}
	for _, u := range m.Keys {
		cmd.Keys = append(cmd.Keys, locktable.KeyUpdate(u))
	}
	if len(m.Keys) > 0 {
		info.name = m.Keys[0].Name
	}
	return info, cmd
}

// AuditKey is the change that an UpdateKeys request makes to one key.
type AuditKey struct {
	Lock   string `json:"lock"`
	Action string `json:"action"`
	Token  uint64 `json:"token,omitempty"`  // token of the existing key
	TTL    int64  `json:"ttl_ms,omitempty"` // new TTL; -1 means unlimited
}

func keyOptions(m *wire.UpdateKeys) AuditOptions {
	o := AuditOptions{Session: m.Request.Session.Index}
	if caller, err := wire.DecodeMetadata(m.Metadata); err == nil {
		o.By = caller.Identity
	}
	for _, u := range m.Keys {
		key := AuditKey{Lock: u.Name, Action: u.Action.String(), Token: u.Token, TTL: u.TTL.Milliseconds()}
		if u.TTL == wire.Forever {
			key.TTL = -1
		}
		o.Keys = append(o.Keys, key)
	}
	return o
}
