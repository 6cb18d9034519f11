package request

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Type describes how the server handles one type of client message.
type Type struct {
	// method is the name of the request in spans and metrics.
	method string
	// Permission is the access that the sender needs.
	Permission Permission
	// Urgent marks requests that release or renew locks. They may briefly exceed the rate limit,
	// unless they also grow the state.
	Urgent bool
	// allowReadOnly marks requests that a read-only connection may send.
	allowReadOnly bool
	// NoHoldCode is the outcome to return if the hold in the request does not exist. It must be set
	// if the scope of the permission is WholeHold.
	NoHoldCode wire.Code

	// names returns the lock names or prefixes in the request. It is nil for requests with at most
	// one name, which is then taken from CommandInfo.Name or Query.Name.
	names func(wire.Message) []string
	// Filtered reports whether the name in the request is a prefix, and the handler omits the locks
	// that the sender may not see. The permission on any lock with that prefix is then sufficient.
	// It is nil if the request type is never filtered.
	Filtered func(wire.Message) bool
	// Exempt reports whether the request may use a name on which the sender lacks the permission.
	// The argument key is the key on that lock, or the zero value. The function is nil if there are
	// no exemptions.
	Exempt func(key locktable.KeyState, identity *access.Identity, m wire.Message, name string) bool
	// audit returns the options to record in the audit log. It is nil for queries.
	audit func(wire.Message) AuditOptions

	// Exactly one of command and query is set, except for KeepAlive, which has neither.
	command *commandType
	query   func(wire.Message) *Query
}

// commandType describes a request that is replicated through the log. Followers forward every such
// command to the leader, and the leader accepts no other command from them.
type commandType struct {
	// convert returns the server's view of the request, and the lock table command.
	convert func(wire.Message) (CommandInfo, locktable.Command)
	// match reports whether cmd has the type that convert returns (ok), and whether cmd can grow
	// the state (grows). Commands that can grow the state are rejected when the node is low on
	// memory or disk space.
	match func(cmd locktable.Command) (grows, ok bool)
}

// Permission is an access verb together with the locks on which it is required.
type Permission struct {
	Verb  access.Verb
	Scope Scope
}

// Scope is the set of locks on which a request needs its verb.
type Scope uint8

// The scopes of a permission.
const (
	NamedLocks Scope = iota // each name or prefix in the request; all locks if it has none
	WholeHold               // each name of the hold that the request identifies by name and token
	AnyLock                 // at least one lock
	NoLocks                 // the request needs no permission
)

// requestTypes describes every request, indexed by message type. It is read-only.
//
// Requests that end a hold need no permission: the secret session or lease ID authorizes them, even
// after the access rules have changed.
var requestTypes = [256]Type{
	// KeepAlive is not a request, but it is listed because the access rules apply to it.
	wire.TypeKeepAlive: {Permission: Permission{access.Hold, AnyLock}},

	wire.TypeOpen: {
		method:     "lockd.v1.Session/Open",
		Permission: Permission{access.Hold, AnyLock},
		command: newCommandType(alwaysGrows, func(m *wire.Open) (CommandInfo, *locktable.Open) {
			return CommandInfo{ID: m.ID, Trace: m.Trace, Topic: Topic{Session: m.Session}},
				&locktable.Open{ID: m.Session, TTL: m.TTL, Grace: m.Grace, Metadata: m.Metadata}
		}),
		audit: adapt(func(m *wire.Open) AuditOptions {
			return AuditOptions{TTL: m.TTL.Milliseconds(), Grace: m.Grace.Milliseconds()}
		}),
	},
	wire.TypeClose: {
		method:     "lockd.v1.Session/Close",
		Permission: Permission{Scope: NoLocks},
		Urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Close) (CommandInfo, *locktable.Close) {
			info := CommandInfo{ID: m.ID, Trace: m.Trace, Topic: Topic{Session: m.Session.ID}}
			info.SessionIndex, info.Options = m.Session.Index, m.Options
			return info, &locktable.Close{Session: m.Session}
		}),
		audit: adapt(func(m *wire.Close) AuditOptions { return AuditOptions{Session: m.Session.Index} }),
	},
	// CloseOnDisconnect counts as a query, because it does not enter the log itself.
	wire.TypeCloseOnDisconnect: {
		method:     "lockd.v1.Session/CloseOnDisconnect",
		Permission: Permission{Scope: NoLocks},
		Urgent:     true,
		query:      adapt(func(m *wire.CloseOnDisconnect) *Query { return &Query{ID: m.ID, Trace: m.Trace} }),
	},
	wire.TypeAcquire: {
		method:     "lockd.v1.Lock/Acquire",
		Permission: Permission{access.Hold, NamedLocks},
		names:      adapt(func(m *wire.Acquire) []string { return m.Names }),
		command: newCommandType(alwaysGrows, func(m *wire.Acquire) (CommandInfo, *locktable.Acquire) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, "")
			info.Options = m.Options
			if len(m.Names) > 0 {
				info.Name = m.Names[0]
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
		Permission: Permission{Scope: NoLocks},
		Urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Release) (CommandInfo, *locktable.Release) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.Token, info.Options = m.Token, m.Options
			return info, &locktable.Release{Request: toTableRequest(&m.Request), Name: m.Name, Token: m.Token}
		}),
		audit: adapt(func(m *wire.Release) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeCancel: {
		method:     "lockd.v1.Lock/Cancel",
		Permission: Permission{Scope: NoLocks},
		Urgent:     true,
		command: newCommandType(neverGrows, func(m *wire.Cancel) (CommandInfo, *locktable.Cancel) {
			return sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name),
				&locktable.Cancel{Request: toTableRequest(&m.Request), Target: m.Target, Name: m.Name}
		}),
		audit: adapt(func(m *wire.Cancel) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeSetValue: {
		method:     "lockd.v1.Lock/SetValue",
		Permission: Permission{access.Hold, WholeHold},
		NoHoldCode: wire.NotHeld,
		command: newCommandType(alwaysGrows, func(m *wire.SetValue) (CommandInfo, *locktable.SetValue) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.Token = m.Token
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
		Permission: Permission{access.Hold, WholeHold},
		Urgent:     true,
		NoHoldCode: wire.Gone,
		command: newCommandType(neverGrows, func(m *wire.RenewLease) (CommandInfo, *locktable.RenewLease) {
			return CommandInfo{ID: m.ID, Trace: m.Trace, Topic: Topic{Token: m.Token}, Name: m.Name, Token: m.Token},
				&locktable.RenewLease{Name: m.Name, ID: m.Lease, Token: m.Token, TTL: m.TTL}
		}),
		audit: adapt(func(m *wire.RenewLease) AuditOptions {
			return AuditOptions{Lease: true, TTL: m.TTL.Milliseconds()}
		}),
	},
	wire.TypeReleaseLease: {
		method:     "lockd.v1.Lease/Release",
		Permission: Permission{Scope: NoLocks},
		Urgent:     true,
		// Allow releasing an abandoned lease on a node that is at its connection limit.
		allowReadOnly: true,
		command: newCommandType(neverGrows, func(m *wire.ReleaseLease) (CommandInfo, *locktable.ReleaseLease) {
			info := CommandInfo{ID: m.ID, Trace: m.Trace, Topic: Topic{Token: m.Token}, Name: m.Name, Token: m.Token}
			info.Options = m.Options
			return info, &locktable.ReleaseLease{Name: m.Name, ID: m.Lease, Token: m.Token, After: m.After}
		}),
		audit: adapt(func(m *wire.ReleaseLease) AuditOptions {
			return AuditOptions{Lease: true, After: m.After.Milliseconds()}
		}),
	},
	wire.TypeTakeLease: {
		method:     "lockd.v1.Lease/Take",
		Permission: Permission{access.Hold, WholeHold},
		NoHoldCode: wire.Gone,
		command: newCommandType(alwaysGrows, func(m *wire.TakeLease) (CommandInfo, *locktable.TakeLease) {
			return CommandInfo{ID: m.ID, Trace: m.Trace, Name: m.Name, Token: m.Token}, &locktable.TakeLease{
				Name: m.Name, ID: m.Lease, Token: m.Token, NewID: m.NewLease, TTL: m.TTL, Metadata: m.Metadata,
			}
		}),
		audit: adapt(func(m *wire.TakeLease) AuditOptions {
			return AuditOptions{Lease: true, TTL: m.TTL.Milliseconds()}
		}),
	},
	wire.TypeBreak: {
		method:     "lockd.v1.Lock/Break",
		Permission: Permission{access.Break, WholeHold},
		NoHoldCode: wire.Gone,
		command: newCommandType(neverGrows, func(m *wire.Break) (CommandInfo, *locktable.Break) {
			return CommandInfo{ID: m.ID, Trace: m.Trace, Name: m.Name, Token: m.Token, Reason: m.Reason},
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
		Permission: Permission{access.Break, NamedLocks},
		command: newCommandType(
			func(c *locktable.SetSlots) bool { return c.Limit > 0 }, // resetting the limit frees memory
			func(m *wire.SetSlots) (CommandInfo, *locktable.SetSlots) {
				return CommandInfo{ID: m.ID, Trace: m.Trace, Name: m.Name},
					&locktable.SetSlots{Name: m.Name, Limit: m.Limit}
			}),
		audit: adapt(func(m *wire.SetSlots) AuditOptions { return AuditOptions{Slots: m.Limit} }),
	},
	wire.TypeForgetJob: {
		method:     "lockd.v1.Job/Forget",
		Permission: Permission{access.Break, NamedLocks},
		command: newCommandType(neverGrows, func(m *wire.ForgetJob) (CommandInfo, *locktable.ForgetJob) {
			return CommandInfo{ID: m.ID, Trace: m.Trace, Name: m.Name}, &locktable.ForgetJob{Name: m.Name}
		}),
		audit: func(wire.Message) AuditOptions { return AuditOptions{} },
	},
	wire.TypeSetPool: {
		method:     "lockd.v1.Pool/Set",
		Permission: Permission{access.Break, NamedLocks},
		command: newCommandType(
			func(c *locktable.SetPool) bool { return !c.Delete },
			func(m *wire.SetPool) (CommandInfo, *locktable.SetPool) {
				return CommandInfo{ID: m.ID, Trace: m.Trace, Name: m.Name},
					&locktable.SetPool{Name: m.Name, Config: m.Config, Delete: m.Delete}
			}),
		audit: adapt(func(m *wire.SetPool) AuditOptions { return AuditOptions{Count: uint32(m.Config.Size())} }),
	},
	wire.TypeNominate: {
		method:     "lockd.v1.Lock/Nominate",
		Permission: Permission{access.Hold, WholeHold},
		NoHoldCode: wire.NotHeld,
		command: newCommandType(neverGrows, func(m *wire.Nominate) (CommandInfo, *locktable.Nominate) {
			info := sessionCommandInfo(m.ID, m.Trace, &m.Request, m.Name)
			info.Token = m.Token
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
		Permission: Permission{access.Hold, AnyLock},
		command: newCommandType(neverGrows, func(m *wire.Ready) (CommandInfo, *locktable.Ready) {
			return sessionCommandInfo(m.ID, m.Trace, &m.Request, ""),
				&locktable.Ready{Request: toTableRequest(&m.Request), Target: m.Target}
		}),
		audit: adapt(func(m *wire.Ready) AuditOptions { return AuditOptions{Session: m.Request.Session.Index} }),
	},
	wire.TypeUpdateKeys: {
		method:     "lockd.v1.Lease/UpdateKeys",
		Permission: Permission{access.Hold, NamedLocks},
		Urgent:     true,
		names:      adapt(keyNames),
		Exempt:     mayUpdateWithoutHold,
		command:    newCommandType((*locktable.UpdateKeys).HasPut, convertUpdateKeys),
		audit:      adapt(keyOptions),
	},

	wire.TypeCheckTokens: {
		method:        "lockd.v1.Lock/CheckTokens",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		names: adapt(func(m *wire.CheckTokens) []string {
			names := make([]string, 0, len(m.Tokens))
			for _, t := range m.Tokens {
				names = append(names, t.Name)
			}
			return names
		}),
		query: adapt(func(m *wire.CheckTokens) *Query { return &Query{ID: m.ID, Trace: m.Trace} }),
	},
	wire.TypeGet: {
		method:        "lockd.v1.Lock/Get",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.Get) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Name: m.Name, Stale: m.Stale}
		}),
	},
	wire.TypeReadKey: {
		method:        "lockd.v1.Lease/ReadKey",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		names:         adapt(readKeyNames),
		// A gateway must read a key in order to release it.
		Exempt: func(key locktable.KeyState, identity *access.Identity, _ wire.Message, _ string) bool {
			return key.Account == identity.Name
		},
		query: adapt(func(m *wire.ReadKey) *Query { return &Query{ID: m.ID, Trace: m.Trace, Name: m.Name} }),
	},
	wire.TypeList: {
		method:        "lockd.v1.Lock/List",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		names:         adapt(func(m *wire.List) []string { return []string{m.Prefix} }),
		Filtered:      func(wire.Message) bool { return true },
		query:         adapt(func(m *wire.List) *Query { return &Query{ID: m.ID, Trace: m.Trace, Stale: m.Stale} }),
	},
	wire.TypeListJobs: {
		method:        "lockd.v1.Job/List",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		names:         adapt(func(m *wire.ListJobs) []string { return []string{m.Prefix} }),
		Filtered:      func(wire.Message) bool { return true },
		query:         adapt(func(m *wire.ListJobs) *Query { return &Query{ID: m.ID, Trace: m.Trace, Stale: m.Stale} }),
	},
	wire.TypeGetPool: {
		method:        "lockd.v1.Pool/Get",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.GetPool) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Name: m.Name, Stale: m.Stale}
		}),
	},
	wire.TypeListPools: {
		method:        "lockd.v1.Pool/List",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		names:         adapt(func(m *wire.ListPools) []string { return []string{m.Prefix} }),
		Filtered:      func(wire.Message) bool { return true },
		query: adapt(func(m *wire.ListPools) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Stale: m.Stale}
		}),
	},
	wire.TypeGetSession: {
		method:        "lockd.v1.Session/Get",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.GetSession) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Stale: m.Stale}
		}),
	},
	wire.TypeListSessions: {
		method:        "lockd.v1.Session/List",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.ListSessions) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Stale: m.Stale}
		}),
	},
	wire.TypeStatus: {
		method:        "lockd.v1.Node/Status",
		Permission:    Permission{Scope: NoLocks},
		allowReadOnly: true,
		query:         adapt(func(m *wire.Status) *Query { return &Query{ID: m.ID, Trace: m.Trace, Stale: true} }),
	},
	wire.TypeCheckCertificate: {
		method:        "lockd.v1.Node/CheckCertificate",
		Permission:    Permission{Scope: NoLocks},
		allowReadOnly: true,
		query: adapt(func(m *wire.CheckCertificate) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Stale: true}
		}),
	},
	wire.TypeHistory: {
		method:        "lockd.v1.Lock/History",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		Filtered:      adapt(func(m *wire.History) bool { return m.Prefix }),
		query: adapt(func(m *wire.History) *Query {
			return &Query{ID: m.ID, Trace: m.Trace, Name: m.Name, Stale: true}
		}),
	},
	wire.TypeTop: {
		method:        "lockd.v1.Lock/Top",
		Permission:    Permission{access.See, NamedLocks},
		allowReadOnly: true,
		query:         adapt(func(m *wire.Top) *Query { return &Query{ID: m.ID, Trace: m.Trace, Stale: true} }),
	},
	wire.TypeWatch: {
		method:     "lockd.v1.Lock/Watch",
		Permission: Permission{access.Watch, NamedLocks},
		query:      adapt(func(m *wire.Watch) *Query { return &Query{ID: m.ID, Trace: m.Trace, Name: m.Name} }),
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
	convert func(M) (CommandInfo, C),
) *commandType {
	return &commandType{
		convert: func(m wire.Message) (CommandInfo, locktable.Command) {
			info, cmd := convert(m.(M)) //nolint:errcheck // ensured by requestTypes
			info.GrowsState = grows(cmd)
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

// TypeOf returns the description of a message type, which the caller must not modify.
func TypeOf(t wire.Type) *Type { return &requestTypes[t] }

// MethodName returns the name of a request type in spans and metrics, or "" if t is not a request.
func MethodName(t wire.Type) string { return requestTypes[t].method }

// ToCommand converts a request to a lock table command. The command is nil if m is not a command.
func ToCommand(m wire.Message) (CommandInfo, locktable.Command) {
	if c := requestTypes[m.Type()].command; c != nil {
		return c.convert(m)
	}
	return CommandInfo{}, nil
}

// ToQuery converts a request to a query. If m is not a query, ok is false.
func ToQuery(m wire.Message) (q *Query, ok bool) {
	convert := requestTypes[m.Type()].query
	if convert == nil {
		return nil, false
	}
	q = convert(m)
	q.Message = m
	return q, true
}

// Forwardable reports whether another node may forward cmd, and whether cmd can grow the state.
// Commands that only the leader may propose have no request type, and are therefore rejected.
func Forwardable(cmd locktable.Command) (grows, ok bool) {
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

// AllowedReadOnly reports whether a read-only connection may send a message of type t. It returns
// true for messages that are not in requestTypes, because every connection handles them in the same
// way.
func AllowedReadOnly(t wire.Type) bool {
	rt := &requestTypes[t]
	return rt.allowReadOnly || rt.Permission == Permission{}
}

// ID returns the ID of a command or query, and false for any other message.
func ID(m wire.Message) (id uint64, ok bool) {
	if info, cmd := ToCommand(m); cmd != nil {
		return info.ID, true
	}
	if q, ok := ToQuery(m); ok {
		return q.ID, true
	}
	return 0, false
}

// Names returns the lock names or prefixes in m. For request types that have at most one name, it
// returns firstName.
func Names(m wire.Message, firstName string) []string {
	if names := requestTypes[m.Type()].names; names != nil {
		return names(m)
	}
	return []string{firstName}
}
