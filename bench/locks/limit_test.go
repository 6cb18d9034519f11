package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestLimitMeasuresPairs(t *testing.T) {
	p := plan{
		systems: []system{machineLimit},
		trials:  trials,
		rounds:  1,
		timeout: time.Minute,
		dir:     diskDir(t),
		scale:   scale{Window: testWindow, MinPairs: 1},
	}
	all, err := p.run(t.Context(), io.Discard)
	if err != nil || len(all) != 1 || all[0].Metrics["rate1"] <= 0 || len(all[0].Errors) > 0 {
		t.Errorf("got %v, %v; want one successful measurement of pairs1", all, err)
	}
}

func TestLimitLeaderNeedsOneCurrentAcknowledgment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	log, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	leader := limitNode{log: log, acks: make([]int64, 2)}
	var followers []blockingConn
	for range 2 {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = unix.Close(fds[0]), unix.Close(fds[1]) })
		leader.followers = append(leader.followers, unix.PollFd{Fd: int32(fds[0]), Events: unix.POLLIN})
		followers = append(followers, blockingConn(fds[1]))
	}
	record := bytes.Repeat([]byte{7}, limitRecordSize)
	copy(leader.record[:], record)

	if err := errors.Join(followers[0].send(record), leader.commit()); err != nil {
		t.Fatalf("commit with one acknowledgment: %v", err)
	}
	if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, record) {
		t.Errorf("log contains %v (error %v), want the record", got, err)
	}

	// The slow follower acknowledges only the first record, and then stops sending.
	if err := errors.Join(followers[1].send(record), unix.Shutdown(int(followers[1]), unix.SHUT_WR)); err != nil {
		t.Fatal(err)
	}
	if err := leader.commit(); !errors.Is(err, io.EOF) {
		t.Errorf("commit with a stale acknowledgment returned %v, want io.EOF", err)
	}
}
