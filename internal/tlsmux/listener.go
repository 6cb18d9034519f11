package tlsmux

import (
	"crypto/tls"
	"net"
	"net/http"
)

// Listener is a listener whose connections are of type *Conn.
type Listener struct {
	net.Listener
	TLS *tls.Config
	// AcceptPlaintext serves connections that do not start with a TLS handshake.
	AcceptPlaintext bool
	// TrackCertificates makes Conn.Track also record TLS clients without a certificate.
	TrackCertificates bool
	// Clients receives the connections of Conn.Track. It must not be nil.
	Clients *Clients
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{socket: &socket{Conn: conn, listener: l}}, nil
}

// OptionalHeader is set in plaintext HTTP responses of a port that also accepts TLS.
const OptionalHeader = "Lockd-Tls-Optional"

// Handler returns a handler that sets Request.TLS for requests that arrive by TLS on a Listener and
// then calls h. Package net/http sets that field only for a connection of type *tls.Conn.
func Handler(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		local, ok := r.Context().Value(http.LocalAddrContextKey).(localAddr)
		switch {
		case !ok:
		case local.conn.TLS() == nil:
			w.Header().Set(OptionalHeader, "true")
		default:
			r = r.WithContext(r.Context()) // a handler must not modify the original request
			r.TLS = new(local.conn.ConnectionState())
		}
		h.ServeHTTP(w, r)
	})
}
