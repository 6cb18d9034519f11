package locktypes

// LivenessState classifies the leader's most recent contact with a client.
type LivenessState uint8

// Liveness states.
const (
	LivenessUnknown LivenessState = 0 // the leader is unreachable or newly elected
	Connected       LivenessState = 1 // keepalives arrive on time
	Unresponsive    LivenessState = 2 // the connection is open, but keepalives are overdue
	Disconnected    LivenessState = 3 // the connection was closed
	Leased          LivenessState = 4 // the hold is a lease, which has no connection
)

// String returns the name of the state.
func (s LivenessState) String() string {
	return enumName(int(s), "unknown", "connected", "unresponsive", "disconnected", "lease")
}
