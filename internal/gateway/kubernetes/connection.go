package kubernetes

import (
	"hash/crc32"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/platform/socket"
)

// maxResponseTime limits a write deadline, which replaces the server's write timeout.
const maxResponseTime = 10 * time.Second

// describeConnection sets the fields of r.caller that depend on the connection.
func (r *request) describeConnection() {
	r.caller.Owner = uint64(crc32.ChecksumIEEE([]byte(r.RemoteAddr)))
	r.caller.HasLeft = func() bool {
		// The server detects a close in the background, which can be too late after a pause.
		_, closed := socket.Poll(gateway.ConnFromContext(r.Context()))
		return closed || r.Context().Err() != nil
	}
}

// limitResponse makes the response fail if it cannot be sent by r.caller.ReplyBy.
func (r *request) limitResponse() {
	deadline := r.caller.ReplyBy()
	if deadline.IsZero() {
		return
	}
	if time.Now().After(deadline) {
		r.caller.ReplyFailed(r.Context())
		panic(http.ErrAbortHandler)
	}
	if time.Until(deadline) > maxResponseTime {
		deadline = time.Now().Add(maxResponseTime)
	}
	_ = http.NewResponseController(r.w).SetWriteDeadline(deadline) // fails if the client has left
}
