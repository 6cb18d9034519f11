package request

import (
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd/nodetypes"
)

func readKeyNames(m *wire.ReadKey) []string {
	names := []string{m.Name}
	for _, v := range m.Earlier {
		names = append(names, v.Name)
	}
	return names
}

func keyNames(m *wire.UpdateKeys) []string {
	names := make([]string, len(m.Keys))
	for i := range m.Keys {
		names[i] = m.Keys[i].Name
	}
	return names
}

// mayUpdateWithoutHold reports whether an identity that may not hold the named lock may make the
// change that m makes to it. Like a native client, it can still release its own hold.
func mayUpdateWithoutHold(key locktable.KeyState, identity *access.Identity, m wire.Message, name string) bool {
	keys := m.(*wire.UpdateKeys).Keys //nolint:errcheck // ensured by requestTypes
	u := keys[slices.IndexFunc(keys, func(u wire.KeyUpdate) bool { return u.Name == name })]
	isOwn := key.Token == u.Token && key.Account == identity.Name
	switch u.Action {
	case locktable.KeyCheck:
		return isOwn || MaySee(identity, name)
	case locktable.KeyConfirm: // has no effect on the key of another account
		return isOwn || (MaySee(identity, name) && (key.Token != u.Token || key.Account != ""))
	default:
		return isOwn && u.Action == locktable.KeyDelete
	}
}

func convertUpdateKeys(m *wire.UpdateKeys) (CommandInfo, *locktable.UpdateKeys) {
	info := sessionCommandInfo(m.ID, m.Trace, &m.Request, "")
	cmd := &locktable.UpdateKeys{Request: toTableRequest(&m.Request), Guard: m.Guard}
	for _, u := range m.Keys {
		cmd.Keys = append(cmd.Keys, locktable.KeyUpdate(u))
	}
	if cmd.HasPut() { // other commands need it only for the audit log
		cmd.Metadata = m.Metadata
	}
	if len(m.Keys) > 0 {
		info.Name = m.Keys[0].Name
	}
	return info, cmd
}

func keyOptions(m *wire.UpdateKeys) AuditOptions {
	o := AuditOptions{Session: m.Request.Session.Index}
	if caller, err := wire.DecodeMetadata(m.Metadata); err == nil {
		o.By = caller.Identity
	}
	for _, u := range m.Keys {
		key := nodetypes.AuditKey{Lock: u.Name, Action: u.Action.String(), Token: u.Token, TTL: u.TTL.Milliseconds()}
		if u.TTL == wire.Forever {
			key.TTL = -1
		}
		o.Keys = append(o.Keys, key)
	}
	return o
}
