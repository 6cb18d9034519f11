package service

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledLogDoesNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, pipe := io.Pipe()
		w := &logWriter{out: pipe}
		large := strings.Repeat("x", maxLogBacklog)
		for _, record := range []string{"first\n", "second\n", large, "dropped\n"} {
			_, _ = w.Write([]byte(record))
		}
		go func() {
			w.wait(time.Minute)
			_ = pipe.Close()
		}()
		if got, err := io.ReadAll(r); err != nil || string(got) != "first\nsecond\n"+large {
			t.Errorf("got %d bytes and error %v, want the first three records", len(got), err)
		}
	})
}
