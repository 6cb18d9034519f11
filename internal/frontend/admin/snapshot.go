package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// HeaderConsistency is the response header of /snapshot that states which guarantee applies. Its
// value is [Linearizable] or [Stale].
const HeaderConsistency = "Lockd-Consistency"

// Values of [HeaderConsistency].
const (
	Linearizable = "linearizable" // includes every change acknowledged before the request
	Stale        = "stale"        // the local state of the node, which may be of any age
)

// PathStored is the endpoint that receives a [StoredSnapshot].
const PathStored = "/snapshot/stored"

// PathAttempted is the endpoint that receives an empty object when a scheduled backup starts.
const PathAttempted = "/snapshot/attempted"

// A StoredSnapshot reports that a scheduled backup has been verified and stored. A node cannot
// infer that from a download, which may still fail on the client's disk.
type StoredSnapshot struct {
	Incarnation string `json:"incarnation"` // of the cluster in the snapshot, in hexadecimal
}

// serveSnapshot streams a snapshot. If an error occurs after the first byte, it aborts the
// connection, so the client can detect that the snapshot is incomplete.
func (h *handler) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	var params struct {
		Stale bool `json:"stale"`
		Dated bool `json:"dated"`
	}
	if err := httpinput.Decode(w, r, &params); err != nil {
		writeInputError(w, err)
		return
	}
	consistency := Linearizable
	if params.Stale {
		consistency = Stale
	}
	w.Header().Set(HeaderConsistency, consistency)
	w.Header().Set("Cache-Control", "no-store")
	select {
	case h.snapshotSem <- struct{}{}:
		defer func() { <-h.snapshotSem }()
	default:
		w.Header().Set("Retry-After", "10")
		writeUnavailable(w, errors.New("another snapshot is being sent; retry when it has finished"))
		return
	}
	if r.Method == http.MethodHead {
		return
	}
	if !params.Stale {
		if err := h.opts.CatchUp(r.Context()); err != nil {
			const hint = "Use another node, or accept missing changes with --stale (HTTP: ?stale=true)"
			writeUnavailable(w, fmt.Errorf("%w\n%s", err, hint))
			return
		}
	}
	out := &snapshotWriter{w: w}
	if err := h.save(r.Context(), out, params.Dated); err != nil {
		h.opts.Logger.WarnContext(r.Context(), "failed to send snapshot", "to", r.RemoteAddr, "bytes", out.bytesSent,
			"error", err)
		if out.bytesSent > 0 {
			panic(http.ErrAbortHandler) // too late to send an error status
		}
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	h.opts.Logger.InfoContext(r.Context(), "snapshot sent", "to", r.RemoteAddr, "bytes", out.bytesSent,
		"stale", params.Stale)
}

// save writes a snapshot. The time is optional, because "lockd snapshot save" expects a plain
// stream and adds the time itself.
func (h *handler) save(ctx context.Context, w io.Writer, dated bool) error {
	if !dated {
		return h.opts.Save(ctx, w)
	}
	return checkpoint.WriteDated(w, time.Now, func(stream io.Writer) error { return h.opts.Save(ctx, stream) })
}

// snapshotWriter writes a response of unknown length. Every write extends the deadline, so a
// transfer has no time limit as long as the client keeps reading.
type snapshotWriter struct {
	w         http.ResponseWriter
	bytesSent int64
}

// Write implements io.Writer.
func (s *snapshotWriter) Write(b []byte) (int, error) {
	if s.bytesSent == 0 {
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Content-Disposition", `attachment; filename="lockd.snapshot"`)
	}
	extendDeadline(s.w, writeTimeout)
	n, err := s.w.Write(b)
	s.bytesSent += int64(n)
	return n, err
}
