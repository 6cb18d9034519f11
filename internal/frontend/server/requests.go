package server

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// requestType describes how the server handles one type of client message.
type requestType struct {
	// method is the name of the request in spans and metrics.
	method string
	// permission is the access that the sender needs.
	permission permission
	// urgent marks requests that release or renew locks. They may briefly exceed the rate limit,
	// unless they also grow the state.
	urgent bool
	// allowReadOnly marks requests that a read-only connection may send.
	allowReadOnly bool
	// noHoldCode is the outcome to return if the hold in the request does not exist. It must be set
	// if the scope of the permission is wholeHold.
	noHoldCode wire.Code

	// names returns the lock names or prefixes in the request. It is nil for requests with at most
	// one name, which is then taken from commandInfo.name or query.name.
	names func(wire.Message) []string
	// filtered reports whether the name in the request is a prefix, and the handler omits the locks
	// that the sender may not see. The permission on any lock with that prefix is then sufficient.
	// It is nil if the request type is never filtered.
	filtered func(wire.Message) bool
	// exempt reports whether the request may use a name on which the sender lacks the permission.
	// It is nil if there are no exemptions.
	exempt func(s *Server, identity *access.Identity, m wire.Message, name string) bool
	// audit returns the options to record in the audit log. It is nil for queries.
	audit func(wire.Message) AuditOptions

	// Exactly one of command and query is set, except for KeepAlive, which has neither.
	command *commandType
	query   func(wire.Message) *query
}

// commandType describes a request that is replicated through the log. Followers forward every such
// command to the leader, and the leader accepts no other command from them.
type commandType struct {
	// convert returns the server's view of the request, and the lock table command.
	convert func(wire.Message) (commandInfo, locktable.Command)
	// match reports whether cmd has the type that convert returns (ok), and whether cmd can grow
	// the state (grows). Commands that can grow the state are rejected when the node is low on
	// memory or disk space.
	match func(cmd locktable.Command) (grows, ok bool)
}

// permission is an access verb together with the locks on which it is required.
type permission struct {
	verb  access.Verb
	scope scope
}

// scope is the set of locks on which a request needs its verb.
type scope uint8

const (
	namedLocks scope = iota // each name or prefix in the request; all locks if it has none
	wholeHold               // each name of the hold that the request identifies by name and token
	anyLock                 // at least one lock
	noLocks                 // the request needs no permission
)

// requestTypes describes every request, indexed by message type. It is read-only.
//
// Requests that end a hold need no permission: the secret session or lease ID authorizes them, even
// after the access rules have changed.
var requestTypes = [256]requestType{
	// KeepAlive is not a request, but it is listed because the access rules apply to it.
	wire.TypeKeepAlive: {permission: permission{access.Hold, anyLock}},

	wire.TypeOpen: {
		method:     "lockd.v1.Session/Open",
		permission: permission{access.Hold, anyLock},
		command: newCommandType(alwaysGrows, func(m *wire.Open) (commandInfo, *locktable.Open) {
			return commandInfo{id: m.ID, trace: m.Trace, topic: topic{session: m.Session}},
				&locktable.Open{ID: m.Session, TTL: m.TTL, Grace: m.Grace, Metadata: m.Metadata}
		}),
		audit: adapt(func(m *wire.Open) AuditOptions {
			return AuditOptions{TTL: m.TTL.Milliseconds(), Grace: m.Grace.Milliseconds()}
		}),
	},
	wire.TypeClose: {
		method:     "lockd.v1.Session/Close",
		permission: permission{scope: noLocks},
		urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Close) (commandInfo, *locktable.Close) {
			info := commandInfo{id: m.ID, trace: m.Trace, topic: topic{session: m.Session.ID}}
			info.sessionIndex, info.options = m.Session.Index, m.Options
			return info, &locktable.Close{Session: m.Session}
		}),
		audit: adapt(func(m *wire.Close) AuditOptions { return AuditOptions{Session: m.Session.Index} }),
	},
	// CloseOnDisconnect counts as a query, because it does not enter the log itself.
	wire.TypeCloseOnDisconnect: {
		method:     "lockd.v1.Session/CloseOnDisconnect",
		permission: permission{scope: noLocks},
		urgent:     true,
		query:      adapt(func(m *wire.CloseOnDisconnect) *query { return &query{id: m.ID, trace: m.Trace} }),
	},
	wire.TypeAcquire: {
		method:     "lockd.v1.Lock/Acquire",
		permission: permission{access.Hold, namedLocks},
		names:      adapt(func(m *wire.Acquire) []string { return m.Names }),
		command: newCommandType(alwaysGrows, func(m *wire.Acquire) (commandInfo, *locktable.Acquire) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, "")
			info.options = m.Options
			if len(m.Names) > 0 {
				info.name = m.Names[0]
			}
			return info, &locktable.Acquire{
				Request: toTableRequest(&m.Request), Names: m.Names, Mode: m.Mode, Limit: m.Limit, Wait: m.Wait,
				Owner: m.Owner, Reentrant: m.Reentrant, Delay: m.Delay, LeaseID: m.Lease, LeaseTTL: m.LeaseTTL,
				Value: m.Value, Metadata: m.Metadata, Priority: m.Priority, Count: m.SlotCount, Parent: m.Parent,
				MinHold: m.MinHold,
			}
		}),
		audit: adapt(acquireOptions),
	},
	wire.TypeRelease: {
		method:     "lockd.v1.Lock/Release",
		permission: permission{scope: noLocks},
		urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Release) (commandInfo, *locktable.Release) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.token, info.options = m.Token, m.Options
			return info, &locktable.Release{Request: toTableRequest(&m.Request), Name: m.Name, Token: m.Token}
		}),
		audit: adapt(func(m *wire.Release) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeCancel: {
		method:     "lockd.v1.Lock/Cancel",
		permission: permission{scope: noLocks},
		urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Cancel) (commandInfo, *locktable.Cancel) {
			return sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name),
				&locktable.Cancel{Request: toTableRequest(&m.Request), Target: m.Target, Name: m.Name}
		}),
		audit: adapt(func(m *wire.Cancel) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeSetValue: {
		method:     "lockd.v1.Lock/SetValue",
		permission: permission{access.Hold, wholeHold},
		noHoldCode: wire.NotHeld,
		command: newCommandType(alwaysGrows, func(m *wire.SetValue) (commandInfo, *locktable.SetValue) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.token = m.Token
			return info, &locktable.SetValue{
				Request: toTableRequest(&m.Request), Name: m.Name, Token: m.Token, LeaseID: m.Lease, Value: m.Value,
			}
		}),
		audit: adapt(func(m *wire.SetValue) AuditOptions {
			return AuditOptions{Session: m.Request.Session.Index, Lease: m.Lease != wire.ID{}}
		}),
	},
	wire.TypeRenewLease: {
		method:     "lockd.v1.Lease/Renew",
		permission: permission{access.Hold, wholeHold},
		urgent:     true,
		noHoldCode: wire.Gone,
		command: newCommandType(neverGrows, func(m *wire.RenewLease) (commandInfo, *locktable.RenewLease) {
			return commandInfo{id: m.ID, trace: m.Trace, topic: topic{token: m.Token}, name: m.Name, token: m.Token},
				&locktable.RenewLease{Name: m.Name, ID: m.Lease, Token: m.Token, TTL: m.TTL}
		}),
		audit: adapt(func(m *wire.RenewLease) AuditOptions {
			return AuditOptions{Lease: true, TTL: m.TTL.Milliseconds()}
		}),
	},
	wire.TypeReleaseLease: {
		method:     "lockd.v1.Lease/Release",
		permission: permission{scope: noLocks},
		urgent:     true,
		// Allow releasing an abandoned lease on a node that is at its connection limit.
		allowReadOnly: true,
		command: newCommandType(neverGrows, func(m *wire.ReleaseLease) (commandInfo, *locktable.ReleaseLease) {
			info := commandInfo{id: m.ID, trace: m.Trace, topic: topic{token: m.Token}, name: m.Name, token: m.Token}
			info.options = m.Options
			return info, &locktable.ReleaseLease{Name: m.Name, ID: m.Lease, Token: m.Token, After: m.After}
		}),
		audit: adapt(func(m *wire.ReleaseLease) AuditOptions {
			return AuditOptions{Lease: true, After: m.After.Milliseconds()}
		}),
	},
	wire.TypeTakeLease: {
		method:     "lockd.v1.Lease/Take",
		permission: permission{access.Hold, wholeHold},
		noHoldCode: wire.Gone,
		command: newCommandType(alwaysGrows, func(m *wire.TakeLease) (commandInfo, *locktable.TakeLease) {
			return commandInfo{id: m.ID, trace: m.Trace, name: m.Name, token: m.Token}, &locktable.TakeLease{
				Name: m.Name, ID: m.Lease, Token: m.Token, NewID: m.NewLease, TTL: m.TTL, Metadata: m.Metadata,
			}
		}),
		audit: adapt(func(m *wire.TakeLease) AuditOptions {
			return AuditOptions{Lease: true, TTL: m.TTL.Milliseconds()}
		}),
	},
	wire.TypeBreak: {
		method:     "lockd.v1.Lock/Break",
		permission: permission{access.Break, wholeHold},
		noHoldCode: wire.Gone,
		command: newCommandType(neverGrows, func(m *wire.Break) (commandInfo, *locktable.Break) {
			return commandInfo{id: m.ID, trace: m.Trace, name: m.Name, token: m.Token, reason: m.Reason},
				&locktable.Break{
					Name:   m.Name,
					Token:  m.Token,
					By:     m.Operator,
					Reason: m.Reason,
					Grace:  m.Grace,
					Now:    m.Immediate,
				}
		}),
		audit: adapt(breakOptions),
	},
	wire.TypeSetSlots: {
		method:     "lockd.v1.Lock/SetSlots",
		permission: permission{access.Break, namedLocks},
		command: newCommandType(
			func(c *locktable.SetSlots) bool { return c.Limit > 0 }, // resetting the limit frees memory
			func(m *wire.SetSlots) (commandInfo, *locktable.SetSlots) {
				return commandInfo{id: m.ID, trace: m.Trace, name: m.Name},
					&locktable.SetSlots{Name: m.Name, Limit: m.Limit}
			}),
		audit: adapt(func(m *wire.SetSlots) AuditOptions { return AuditOptions{Slots: m.Limit} }),
	},
	wire.TypeForgetJob: {
		method:     "lockd.v1.Job/Forget",
		permission: permission{access.Break, namedLocks},
		command: newCommandType(neverGrows, func(m *wire.ForgetJob) (commandInfo, *locktable.ForgetJob) {
			return commandInfo{id: m.ID, trace: m.Trace, name: m.Name}, &locktable.ForgetJob{Name: m.Name}
		}),
		audit: func(wire.Message) AuditOptions { return AuditOptions{} },
	},
	wire.TypeNominate: {
		method:     "lockd.v1.Lock/Nominate",
		permission: permission{access.Hold, wholeHold},
		noHoldCode: wire.NotHeld,
		command: newCommandType(neverGrows, func(m *wire.Nominate) (commandInfo, *locktable.Nominate) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.token = m.Token
			return info, &locktable.Nominate{
				Request: toTableRequest(&m.Request), Name: m.Name, Token: m.Token,
				Successor: m.Successor, Waiter: m.Waiter,
			}
		}),
		audit: adapt(func(m *wire.Nominate) AuditOptions {
			return AuditOptions{Session: m.Request.Session.Index, Successor: m.Successor}
		}),
	},
	wire.TypeReady: {
		method:     "lockd.v1.Lock/Ready",
		permission: permission{access.Hold, anyLock},
		command: newCommandType(neverGrows, func(m *wire.Ready) (commandInfo, *locktable.Ready) {
			return sessionCommandInfo(m.ID, m.Trace, &m.Request, ""),
				&locktable.Ready{Request: toTableRequest(&m.Request), Target: m.Target}
		}),
		audit: adapt(func(m *wire.Ready) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeUpdateKeys: {
		method:     "lockd.v1.Lease/UpdateKeys",
		permission: permission{access.Hold, namedLocks},
		urgent:     true,
		names:      adapt(keyNames),
		exempt:     mayUpdateWithoutHold,
		command:    newCommandType((*locktable.UpdateKeys).HasPut, convertUpdateKeys),
		audit:      adapt(keyOptions),
	},

	wire.TypeCheckTokens: {
		method:        "lockd.v1.Lock/CheckTokens",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		names: adapt(func(m *wire.CheckTokens) []string {
			names := make([]string, 0, len(m.Tokens))
			for _, t := range m.Tokens {
				names = append(names, t.Name)
			}
			return names
		}),
		query: adapt(func(m *wire.CheckTokens) *query { return &query{id: m.ID, trace: m.Trace} }),
	},
	wire.TypeGet: {
		method:        "lockd.v1.Lock/Get",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.Get) *query {
			return &query{id: m.ID, trace: m.Trace, name: m.Name, stale: m.Stale}
		}),
	},
	wire.TypeReadKey: {
		method:        "lockd.v1.Lease/ReadKey",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		names:         adapt(readKeyNames),
		// A gateway must read a key in order to release it.
		exempt: func(s *Server, identity *access.Identity, _ wire.Message, name string) bool {
			return s.localKey(name).Account == identity.Name
		},
		query: adapt(func(m *wire.ReadKey) *query { return &query{id: m.ID, trace: m.Trace, name: m.Name} }),
	},
	wire.TypeList: {
		method:        "lockd.v1.Lock/List",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		names:         adapt(func(m *wire.List) []string { return []string{m.Prefix} }),
		filtered:      func(wire.Message) bool { return true },
		query:         adapt(func(m *wire.List) *query { return &query{id: m.ID, trace: m.Trace, stale: m.Stale} }),
	},
	wire.TypeListJobs: {
		method:        "lockd.v1.Job/List",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		names:         adapt(func(m *wire.ListJobs) []string { return []string{m.Prefix} }),
		filtered:      func(wire.Message) bool { return true },
		query:         adapt(func(m *wire.ListJobs) *query { return &query{id: m.ID, trace: m.Trace, stale: m.Stale} }),
	},
	wire.TypeGetSession: {
		method:        "lockd.v1.Session/Get",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.GetSession) *query {
			return &query{id: m.ID, trace: m.Trace, stale: m.Stale}
		}),
	},
	wire.TypeListSessions: {
		method:        "lockd.v1.Session/List",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.ListSessions) *query {
			return &query{id: m.ID, trace: m.Trace, stale: m.Stale}
		}),
	},
	wire.TypeStatus: {
		method:        "lockd.v1.Node/Status",
		permission:    permission{scope: noLocks},
		allowReadOnly: true,
		query:         adapt(func(m *wire.Status) *query { return &query{id: m.ID, trace: m.Trace, stale: true} }),
	},
	wire.TypeCheckCertificate: {
		method:        "lockd.v1.Node/CheckCertificate",
		permission:    permission{scope: noLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.CheckCertificate) *query {
			return &query{id: m.ID, trace: m.Trace, stale: true}
		}),
	},
	wire.TypeHistory: {
		method:        "lockd.v1.Lock/History",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		filtered:      adapt(func(m *wire.History) bool { return m.Prefix }),
		query: adapt(func(m *wire.History) *query {
			return &query{id: m.ID, trace: m.Trace, name: m.Name, stale: true}
		}),
	},
	wire.TypeTop: {
		method:        "lockd.v1.Lock/Top",
		permission:    permission{access.See, namedLocks},
		allowReadOnly: true,
		query:         adapt(func(m *wire.Top) *query { return &query{id: m.ID, trace: m.Trace, stale: true} }),
	},
	wire.TypeWatch: {
		method:     "lockd.v1.Lock/Watch",
		permission: permission{access.Watch, namedLocks},
		query:      adapt(func(m *wire.Watch) *query { return &query{id: m.ID, trace: m.Trace, name: m.Name} }),
	},
}

// adapt turns a function of one message type into a function of [wire.Message]. The result panics
// if it is called with another type of message.
func adapt[M wire.Message, R any](f func(M) R) func(wire.Message) R {
	return func(m wire.Message) R { return f(m.(M)) } //nolint:errcheck // ensured by requestTypes
}

// newCommandType returns the description of a request of type M that becomes a command of type C.
func newCommandType[M wire.Message, C locktable.Command](
	grows func(C) bool,
	convert func(M) (commandInfo, C),
) *commandType {
	return &commandType{
		convert: func(m wire.Message) (commandInfo, locktable.Command) {
			info, cmd := convert(m.(M)) //nolint:errcheck // ensured by requestTypes
			info.growsState = grows(cmd)
			return info, cmd
		},
		match: func(cmd locktable.Command) (bool, bool) {
			c, ok := cmd.(C)
			return ok && grows(c), ok
		},
	}
}

func alwaysGrows[C locktable.Command](C) bool { return true }

func neverGrows[C locktable.Command](C) bool { return false }

// MethodName returns the name of a request type in spans and metrics, or "" if t is not a request.
func MethodName(t wire.Type) string { return requestTypes[t].method }

// toCommand converts a request to a lock table command. The command is nil if m is not a command.
func toCommand(m wire.Message) (commandInfo, locktable.Command) {
	if c := requestTypes[m.Type()].command; c != nil {
		return c.convert(m)
	}
	return commandInfo{}, nil
}

// toQuery converts a request to a query. If m is not a query, ok is false.
func toQuery(m wire.Message) (q *query, ok bool) {
	convert := requestTypes[m.Type()].query
	if convert == nil {
		return nil, false
	}
	q = convert(m)
	q.request = m
	return q, true
}

// forwardable reports whether another node may forward cmd, and whether cmd can grow the state.
// Commands that only the leader may propose have no request type, and are therefore rejected.
func forwardable(cmd locktable.Command) (grows, ok bool) {
	for t := int(wire.TypeOpen); t < len(requestTypes); t++ { // commands have the lowest request numbers
		if c := requestTypes[t].command; c != nil {
			grows, ok = c.match(cmd)
			if ok {
				return grows, true
			}
		}
	}
	return false, false
}

// allowedReadOnly reports whether a read-only connection may send a message of type t. It returns
// true for messages that are not in requestTypes, because every connection handles them in the same
// way.
func allowedReadOnly(t wire.Type) bool {
	rt := &requestTypes[t]
	return rt.allowReadOnly || rt.permission == permission{}
}
