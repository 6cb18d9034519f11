package rig

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"testing"
	"time"
)

// A slow machine can only lengthen a round trip, so the lower bound always holds.
func TestDelayProxyDelaysBothDirections(t *testing.T) {
	const delay = time.Millisecond
	got, err := MeasureRoundTrip(t.Context(), delay)
	if err != nil || got < 2*delay {
		t.Errorf("MeasureRoundTrip = %v, %v; want at least %v", got, err, 2*delay)
	}
}

func TestDelayProxyDeliversAllDataBeforeClosing(t *testing.T) {
	want := make([]byte, 1<<20)
	rand.Read(want)
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	go func() {
		if conn, err := server.Accept(); err == nil {
			_, _ = conn.Write(want) // the comparison detects a failure
			_ = conn.Close()
		}
	}()
	proxy, err := StartDelayProxy(t.Context(), "127.0.0.1:0", server.Addr().String(), time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = proxy.Close() }()
	conn, err := net.Dial("tcp", proxy.listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if got, err := io.ReadAll(conn); err != nil || !bytes.Equal(got, want) {
		t.Errorf("received %d bytes, %v; want the %d bytes that were sent", len(got), err, len(want))
	}
}
