package wire

import (
	"fmt"
	"reflect"
)

// Type is the byte that says what the body of a frame is. The numbers never change their meaning.
type Type uint8

// Ranges of types. They tell what to do with a type that is not known: see [Unknown].
const (
	firstRequest Type = 0x10 // below: the connection and its sessions
	firstPush    Type = 0x40 // below: requests, each with exactly one answer
	firstPeer    Type = 0x60 // below: what a node tells unasked
	firstReply   Type = 0x80 // below: between nodes; from here on: answers to requests
)

// The types. 0x29 is kept free for Observe.
const (
	TypeHello           Type = 0x01
	TypeWelcome         Type = 0x02
	TypeGoodbye         Type = 0x03
	TypeKeepAlive       Type = 0x04
	TypeKeepAliveAnswer Type = 0x05

	TypeOpen         Type = 0x10
	TypeClose        Type = 0x11
	TypeAcquire      Type = 0x12
	TypeRelease      Type = 0x13
	TypeCancel       Type = 0x14
	TypeSetValue     Type = 0x15
	TypeRenewLease   Type = 0x16
	TypeReleaseLease Type = 0x17
	TypeTakeLease    Type = 0x18
	TypeBreak        Type = 0x19
	TypeSetSlots     Type = 0x1a
	TypeNominate     Type = 0x1b
	TypeReady        Type = 0x1c
	TypeCheckTokens  Type = 0x20
	TypeGet          Type = 0x21
	TypeList         Type = 0x22
	TypeGetSession   Type = 0x23
	TypeListSessions Type = 0x24
	TypeStatus       Type = 0x25
	TypeHistory      Type = 0x26
	TypeTop          Type = 0x27
	TypeWatch        Type = 0x28

	TypeWaitOver       Type = 0x40
	TypeRevoked        Type = 0x41
	TypeSessionEnded   Type = 0x42
	TypeChanged        Type = 0x43
	TypeResync         Type = 0x44
	TypeNodes          Type = 0x45
	TypeNoQuorum       Type = 0x46
	TypeNominated      Type = 0x47
	TypeSuccessorReady Type = 0x48

	TypeDigest       Type = 0x60
	TypeDigestAnswer Type = 0x61
	TypeDisconnected Type = 0x62
	TypeForward      Type = 0x63
	TypeForwarded    Type = 0x64

	TypeReply        Type = 0x80
	TypeFailure      Type = 0x81
	TypeTokensReply  Type = 0x90
	TypeLockReply    Type = 0x91
	TypeListReply    Type = 0x92
	TypeSessionReply Type = 0x93
	TypeStatusReply  Type = 0x95
	TypeHistoryReply Type = 0x96
	TypeTopReply     Type = 0x97
)

// typeAcquireMinHold is the frame type of an [Acquire] with a minimum hold time. Older nodes ignore
// unknown fields but reject unknown request types, so they cannot grant the lock without the
// minimum. The body is the same, and the decoded message has type [TypeAcquire].
const typeAcquireMinHold Type = 0x1d

// frameType returns the type byte of the frame that carries m.
func frameType(m Message) Type {
	if a, ok := m.(*Acquire); ok && a.MinHold != 0 {
		return typeAcquireMinHold
	}
	return m.Type()
}

// messageType returns the type of the message in a frame of type t.
func messageType(t Type) Type {
	if t == typeAcquireMinHold {
		return TypeAcquire
	}
	return t
}

// Message is a pointer to one of the structs of this package that have a Type: the body of one frame.
type Message interface{ Type() Type }

// Unknown stands for a frame of a type that this version does not know. It cannot be written.
type Unknown struct {
	Kind Type
	ID   uint64 // of a request: what Failure must name
}

// Type returns the type that is not known.
func (u *Unknown) Type() Type { return u.Kind }

// IsRequest reports whether the frame wants an answer: a [Failure] with the code Unsupported. All others are to be ignored.
func (u *Unknown) IsRequest() bool { return firstRequest <= u.Kind && u.Kind < firstPush }

// entry is what the codec knows of a type.
type entry struct {
	name  string
	goal  reflect.Type
	fresh func() Message
	shape *shape
}

// registry holds the codec entry of every message, indexed by type. It is read-only.
var registry = register(
	fresh[Hello],
	fresh[Welcome],
	fresh[Goodbye],
	fresh[KeepAlive],
	fresh[KeepAliveAnswer],

	fresh[Open],
	fresh[Close],
	fresh[Acquire],
	fresh[Release],
	fresh[Cancel],
	fresh[SetValue],
	fresh[RenewLease],
	fresh[ReleaseLease],
	fresh[TakeLease],
	fresh[Break],
	fresh[SetSlots],
	fresh[Nominate],
	fresh[Ready],
	fresh[CheckTokens],
	fresh[Get],
	fresh[List],
	fresh[GetSession],
	fresh[ListSessions],
	fresh[Status],
	fresh[History],
	fresh[Top],
	fresh[Watch],

	fresh[WaitOver],
	fresh[Revoked],
	fresh[SessionEnded],
	fresh[Changed],
	fresh[Resync],
	fresh[Nodes],
	fresh[NoQuorum],
	fresh[Nominated],
	fresh[SuccessorReady],

	fresh[Digest],
	fresh[DigestAnswer],
	fresh[Disconnected],
	fresh[Forward],
	fresh[Forwarded],

	fresh[Reply],
	fresh[Failure],
	fresh[TokensReply],
	fresh[LockReply],
	fresh[ListReply],
	fresh[SessionReply],
	fresh[StatusReply],
	fresh[HistoryReply],
	fresh[TopReply],
)

func fresh[T any, M interface {
	*T
	Message
}]() Message {
	return M(new(T))
}

func register(all ...func() Message) (r [256]*entry) {
	for _, fresh := range all {
		m := fresh()
		goal := reflect.TypeOf(m)
		if r[m.Type()] != nil {
			panic(fmt.Sprintf("two messages of type %#02x", uint8(m.Type())))
		}
		r[m.Type()] = &entry{name: goal.Elem().Name(), goal: goal, fresh: fresh, shape: shapeOf(goal.Elem(), "")}
	}
	return r
}

// New returns a zero message of type t, or nil if t is unknown.
func New(t Type) Message {
	if e := registry[t]; e != nil {
		return e.fresh()
	}
	return nil
}

// String returns the name of the message of this type, or its number.
func (t Type) String() string {
	if e := registry[t]; e != nil {
		return e.name
	}
	return fmt.Sprintf("type 0x%02x", uint8(t))
}
