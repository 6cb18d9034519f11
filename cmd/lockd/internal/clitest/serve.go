package clitest

import (
	"bufio"
	"encoding/json"
	"io"
	"testing"
	"time"
)

// A LogRecord is one decoded line of a node's JSON log.
type LogRecord map[string]any

// NewServeProcess returns an unstarted "lockd serve" process and a channel of its log records.
func NewServeProcess(t *testing.T, args ...string) (*Process, <-chan LogRecord) {
	t.Helper()
	p := NewProcess(t, "", append([]string{
		"serve", "--log-format", "json", "--listen-client", "127.0.0.1:0",
		"--listen-raft", "127.0.0.1:0", "--listen-http", "127.0.0.1:0",
	}, args...)...)
	r, w := io.Pipe()
	p.Stderr = w
	records := make(chan LogRecord, 1000)
	go func() {
		defer close(records)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			var record LogRecord
			if err := json.Unmarshal(lines.Bytes(), &record); err != nil {
				record = LogRecord{"msg": "not JSON: " + lines.Text()}
			}
			records <- record
		}
	}()
	t.Cleanup(func() { _ = w.Close() })
	return p, records
}

// WaitForRecord returns the next record with the given message, and discards the records before it.
func WaitForRecord(t *testing.T, records <-chan LogRecord, message string) LogRecord {
	t.Helper()
	var skippedMessages []any
	timeout := time.After(Timeout)
	for {
		select {
		case r, ok := <-records:
			if !ok {
				t.Fatalf("log ended without %q; got %v", message, skippedMessages)
			}
			if r["msg"] == message {
				return r
			}
			skippedMessages = append(skippedMessages, r["msg"])
		case <-timeout:
			t.Fatalf("timed out waiting for log message %q; got %v", message, skippedMessages)
		}
	}
}
