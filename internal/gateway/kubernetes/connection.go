package kubernetes

import (
	"context"
	"hash/crc32"
	"net"
	"net/http"

	"github.com/lockd/lockd/internal/platform/socket"
)

type connKey struct{}

// ConnContext is the ConnContext function for the handler's [http.Server]. The server detects a
// closed connection in the background, which can be too late for a gateway that was paused.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// describeConnection sets the fields of r.caller that depend on the connection.
func (r *request) describeConnection() {
	r.caller.Owner = uint64(crc32.ChecksumIEEE([]byte(r.RemoteAddr)))
	r.caller.HasLeft = func() (closed bool) {
		if c, ok := r.Context().Value(connKey{}).(net.Conn); ok {
			_, closed = socket.Poll(c)
		}
		return closed || r.Context().Err() != nil
	}
}

// limitResponse makes the response fail if it cannot be sent by r.caller.ReplyBy.
func (r *request) limitResponse() {
	if !r.caller.ReplyBy.IsZero() {
		_ = http.NewResponseController(r.w).SetWriteDeadline(r.caller.ReplyBy) // fails if the client has left
	}
}
