package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
)

// HeaderConsistency is the response header of /snapshot that states which guarantee applies. Its
// value is [Linearizable] or [Stale]. Releases up to 0.2.0 omit it and give no guarantee.
const HeaderConsistency = "Lockd-Consistency"

// Values of [HeaderConsistency].
const (
	Linearizable = "linearizable" // includes every change acknowledged before the request
	Stale        = "stale"        // the local state of the node, which may be of any age
)

// snapshot streams a snapshot. If an error occurs after the first byte, it aborts the connection,
// and the stream lacks its trailer.
//
// Like every release, it accepts unknown query parameters, such as cache busters. A misspelled
// "stale" therefore selects the stronger guarantee, whose error names the parameter.
func (a *port) snapshot(w http.ResponseWriter, r *http.Request) {
	stale, err := parseStale(r.URL.Query()["stale"])
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	consistency := Linearizable
	if stale {
		consistency = Stale
	}
	w.Header().Set(HeaderConsistency, consistency)
	w.Header().Set("Cache-Control", "no-store")
	select {
	case a.saving <- struct{}{}:
		defer func() { <-a.saving }()
	default:
		w.Header().Set("Retry-After", "10")
		unavailable(w, errors.New("another snapshot is being sent; retry when it has finished"))
		return
	}
	if r.Method == http.MethodHead {
		return
	}
	if !stale {
		if err := a.o.CatchUp(r.Context()); err != nil {
			const hint = "Use another node, or accept missing changes with --stale (HTTP: ?stale=true)"
			unavailable(w, fmt.Errorf("%w\n%s", err, hint))
			return
		}
	}
	to := &stream{w: w}
	if err := a.o.Save(r.Context(), to); err != nil {
		a.o.Logger.WarnContext(r.Context(), "a snapshot could not be sent", "to", r.RemoteAddr, "bytes", to.sent,
			"error", err)
		if to.sent > 0 {
			panic(http.ErrAbortHandler) // the status code has been sent
		}
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	a.o.Logger.InfoContext(r.Context(), "snapshot sent", "to", r.RemoteAddr, "bytes", to.sent, "stale", stale)
}

// parseStale parses the values of the query parameter stale. A bare "?stale" is true.
func parseStale(values []string) (bool, error) {
	switch {
	case len(values) == 0:
		return false, nil
	case len(values) > 1:
		return false, errors.New("query parameter stale is repeated")
	case values[0] == "":
		return true, nil
	}
	stale, err := strconv.ParseBool(values[0])
	if err != nil {
		return false, fmt.Errorf("invalid value %q for stale (use true or false)", values[0])
	}
	return stale, nil
}

// stream writes a response of unknown length. Every write extends the deadline, so a transfer can
// take any time while the client keeps reading.
type stream struct {
	w    http.ResponseWriter
	sent int64
}

// Write implements io.Writer.
func (s *stream) Write(b []byte) (int, error) {
	if s.sent == 0 {
		s.w.Header().Set("Content-Type", "application/octet-stream")
		s.w.Header().Set("Content-Disposition", `attachment; filename="lockd.snapshot"`)
	}
	extend(s.w, httpAnswerTimeout)
	n, err := s.w.Write(b)
	s.sent += int64(n)
	return n, err
}
