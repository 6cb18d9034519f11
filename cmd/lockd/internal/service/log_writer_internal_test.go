package service

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

func TestStalledLogDoesNotBlock(t *testing.T) {
	tier.System(t)
	synctest.Test(t, func(t *testing.T) {
		r, pipe := io.Pipe()
		w := &logWriter{out: pipe}
		w.reportDropped = func(records int) { _, _ = fmt.Fprintf(w, "%d lost\n", records) }
		large := strings.Repeat("x", maxLogBacklog)
		for _, record := range []string{"first\n", "second\n", large, "dropped\n"} {
			_, _ = w.Write([]byte(record))
		}
		go func() {
			w.wait(time.Minute)
			_ = pipe.Close()
		}()
		if got, err := io.ReadAll(r); err != nil || string(got) != "first\nsecond\n"+large+"1 lost\n" {
			t.Errorf("got %d bytes and error %v, want three records and the report of the fourth", len(got), err)
		}
	})
}
