package wire

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// Type is the message type of a frame. The numeric values must never change.
type Type uint8

// Message types are grouped into ranges. The range determines how a receiver handles a type that it
// does not support; see [Unknown]. Types below firstRequest are for the handshake and keepalives.
const (
	firstRequest Type = 0x10 // requests, which get exactly one response
	firstEvent   Type = 0x40 // events, which a node sends without a request
	firstPeer    Type = 0x60 // messages between nodes
	firstReply   Type = 0x80 // responses
)

// Message types. The value 0x29 is reserved.
const (
	TypeHello             Type = 0x01
	TypeWelcome           Type = 0x02
	TypeGoodbye           Type = 0x03
	TypeKeepAlive         Type = 0x04
	TypeKeepAliveResponse Type = 0x05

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
	TypeUpdateKeys   Type = 0x1e
	TypeCheckTokens  Type = 0x20
	TypeGet          Type = 0x21
	TypeList         Type = 0x22
	TypeGetSession   Type = 0x23
	TypeListSessions Type = 0x24
	TypeStatus       Type = 0x25
	TypeHistory      Type = 0x26
	TypeTop          Type = 0x27
	TypeWatch        Type = 0x28
	TypeReadKey      Type = 0x2a

	TypeCheckCertificate  Type = 0x2c
	TypeCloseOnDisconnect Type = 0x2e
	TypeListJobs          Type = 0x2f
	TypeForgetJob         Type = 0x30
	TypeSetPool           Type = 0x31
	TypeGetPool           Type = 0x32
	TypeListPools         Type = 0x33

	TypeWaitOver       Type = 0x40
	TypeRevoked        Type = 0x41
	TypeSessionEnded   Type = 0x42
	TypeChanged        Type = 0x43
	TypeResync         Type = 0x44
	TypeNodes          Type = 0x45
	TypeNoQuorum       Type = 0x46
	TypeNominated      Type = 0x47
	TypeSuccessorReady Type = 0x48
	TypeDiskStalled    Type = 0x49
	TypeThrottle       Type = 0x4a

	TypeDigest         Type = 0x60
	TypeDigestResponse Type = 0x61
	TypeDisconnected   Type = 0x62
	TypeForward        Type = 0x63
	TypeForwarded      Type = 0x64

	TypeGetLiveness      Type = 0x65
	TypeLivenessResponse Type = 0x66

	TypeReply        Type = 0x80
	TypeFailure      Type = 0x81
	TypeTokensReply  Type = 0x90
	TypeLockReply    Type = 0x91
	TypeListReply    Type = 0x92
	TypeSessionReply Type = 0x93
	TypeStatusReply  Type = 0x95
	TypeHistoryReply Type = 0x96
	TypeTopReply     Type = 0x97
	TypeKeyReply     Type = 0x98

	TypeCertificateReply Type = 0x99
	TypeJobsReply        Type = 0x9a
	TypePoolReply        Type = 0x9b
	TypePoolsReply       Type = 0x9c
)

// These frame types mark requests with a field that a node must never ignore. The body is encoded
// as with the usual type, and the decoded message has the usual type.
const (
	typeAcquireMinHold Type = 0x1d // an Acquire with a minimum hold time
	typeDelayedRelease Type = 0x1f // a ReleaseLease with a delay
	typeGuardedKeys    Type = 0x2b // an UpdateKeys with a guard
	typeAcquireOptions Type = 0x2d // an Acquire with an option that must not be dropped
)

// frameType returns the type byte of the frame that carries m.
func frameType(m Message) Type {
	switch m := m.(type) {
	case *Acquire:
		if slices.ContainsFunc(m.Options, func(o Option) bool { return !o.Droppable }) {
			return typeAcquireOptions
		}
		if m.MinHold != 0 {
			return typeAcquireMinHold
		}
	case *ReleaseLease:
		if m.After != 0 {
			return typeDelayedRelease
		}
	case *UpdateKeys:
		if m.Guard != (locktypes.KeyGuard{}) {
			return typeGuardedKeys
		}
	}
	return m.Type()
}

// messageType returns the type of the message in a frame of type t.
func messageType(t Type) Type {
	if t == typeAcquireMinHold || t == typeAcquireOptions {
		return TypeAcquire
	}
	if t == typeDelayedRelease {
		return TypeReleaseLease
	}
	if t == typeGuardedKeys {
		return TypeUpdateKeys
	}
	return t
}

// A Message is the decoded body of a frame. It is implemented by pointers to the message structs in
// this package.
type Message interface{ Type() Type }

// Unknown represents a frame whose type this version does not support. It cannot be encoded.
type Unknown struct {
	Kind Type
	ID   uint64 // request ID, if the frame is a request
}

// Type returns the type of the frame.
func (u *Unknown) Type() Type { return u.Kind }

// IsRequest reports whether the frame is a request. The receiver must respond to an unknown request
// with a [Failure] that has the code [Unsupported], and ignore all other unknown frames.
func (u *Unknown) IsRequest() bool { return firstRequest <= u.Kind && u.Kind < firstEvent }

// entry holds the codec's information about one message type.
type entry struct {
	name       string
	goType     reflect.Type
	newMessage func() Message
	schema     *schema
}

// registry holds the codec entry of every message, indexed by type. It is read-only.
var registry = register(
	newMessage[Hello],
	newMessage[Welcome],
	newMessage[Goodbye],
	newMessage[KeepAlive],
	newMessage[KeepAliveResponse],

	newMessage[Open],
	newMessage[Close],
	newMessage[Acquire],
	newMessage[Release],
	newMessage[Cancel],
	newMessage[SetValue],
	newMessage[RenewLease],
	newMessage[ReleaseLease],
	newMessage[TakeLease],
	newMessage[Break],
	newMessage[SetSlots],
	newMessage[Nominate],
	newMessage[Ready],
	newMessage[UpdateKeys],
	newMessage[CheckTokens],
	newMessage[Get],
	newMessage[List],
	newMessage[GetSession],
	newMessage[ListSessions],
	newMessage[Status],
	newMessage[CheckCertificate],
	newMessage[CloseOnDisconnect],
	newMessage[History],
	newMessage[Top],
	newMessage[Watch],
	newMessage[ReadKey],
	newMessage[ListJobs],
	newMessage[ForgetJob],
	newMessage[SetPool],
	newMessage[GetPool],
	newMessage[ListPools],

	newMessage[WaitOver],
	newMessage[Revoked],
	newMessage[SessionEnded],
	newMessage[Changed],
	newMessage[Resync],
	newMessage[Nodes],
	newMessage[NoQuorum],
	newMessage[Nominated],
	newMessage[SuccessorReady],
	newMessage[DiskStalled],
	newMessage[Throttle],

	newMessage[Digest],
	newMessage[DigestResponse],
	newMessage[Disconnected],
	newMessage[Forward],
	newMessage[Forwarded],
	newMessage[GetLiveness],
	newMessage[LivenessResponse],

	newMessage[Reply],
	newMessage[Failure],
	newMessage[TokensReply],
	newMessage[LockReply],
	newMessage[ListReply],
	newMessage[SessionReply],
	newMessage[StatusReply],
	newMessage[CertificateReply],
	newMessage[HistoryReply],
	newMessage[TopReply],
	newMessage[KeyReply],
	newMessage[JobsReply],
	newMessage[PoolReply],
	newMessage[PoolsReply],
)

func newMessage[T any, M interface {
	*T
	Message
}]() Message {
	return M(new(T))
}

func register(constructors ...func() Message) (r [256]*entry) {
	for _, construct := range constructors {
		m := construct()
		goType := reflect.TypeOf(m)
		if r[m.Type()] != nil {
			panic(fmt.Sprintf("wire: duplicate message type %#02x", uint8(m.Type())))
		}
		r[m.Type()] = &entry{
			name:       goType.Elem().Name(),
			goType:     goType,
			newMessage: construct,
			schema:     newSchema(goType.Elem(), ""),
		}
	}
	return r
}

// New returns a zero message of type t, or nil if t is unknown.
func New(t Type) Message {
	if e := registry[t]; e != nil {
		return e.newMessage()
	}
	return nil
}

// String returns the name of the message, or the type number if the type is unknown. The names of
// requests appear in audit records and must not change.
func (t Type) String() string {
	if e := registry[t]; e != nil {
		return e.name
	}
	return fmt.Sprintf("type 0x%02x", uint8(t))
}
