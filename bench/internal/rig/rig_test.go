package rig

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

func TestMedianAdvantagePairsRounds(t *testing.T) {
	subject, other := []float64{100, 10, 60}, []float64{50, 5, 20}
	if got := MedianAdvantage(subject, other, true); got != 2 {
		t.Errorf("MedianAdvantage = %v, want 2", got)
	}
	if got := MedianAdvantage([]float64{1, 2}, []float64{4, 2}, false); got != 2.5 {
		t.Errorf("MedianAdvantage = %v, want 2.5 (the median of 4 and 1)", got)
	}
}

func TestProcessTimeAndRSS(t *testing.T) {
	before, err := ProcessTime(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	after := before
	for n := uint64(1); after == before; n++ { // spin until the CPU time increases
		if n%(1<<20) == 0 {
			if after, err = ProcessTime(os.Getpid()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if twice, err := ProcessTime(os.Getpid(), os.Getpid()); err != nil || twice < 2*after {
		t.Errorf("ProcessTime(pid, pid) = %v, want at least twice %v (error: %v)", twice, after, err)
	}
	if n, err := RSS(os.Getpid()); err != nil || n < 1<<20 {
		t.Errorf("RSS = %d, %v; want at least 1 MiB", n, err)
	}
	if n, err := RSS(-1); err == nil {
		t.Errorf("RSS(-1) = %d, want error", n)
	}
}

func TestPeakRSSIncludesReleasedMemory(t *testing.T) {
	const size = 32 << 20
	b, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < size; i += os.Getpagesize() {
		b[i] = 1
	}
	if err := syscall.Munmap(b); err != nil {
		t.Fatal(err)
	}
	current, err := RSS(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if peak, err := PeakRSS(os.Getpid()); err != nil || peak < current+size/2 {
		t.Errorf("PeakRSS = %d, %v; want at least %d more than the RSS of %d", peak, err, size/2, current)
	}
}

func TestKill(t *testing.T) {
	p, err := Launch(exec.CommandContext(t.Context(), "sleep", "60"), false)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.CheckAlive(); err != nil {
		t.Error(err)
	}
	if err := p.Kill(); err != nil {
		t.Error(err)
	}
	if err := p.CheckAlive(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("CheckAlive after Kill = %v, want an error containing \"killed\"", err)
	}
	if err := p.Kill(); err != nil {
		t.Errorf("second Kill: %v", err)
	}
}

func TestTailBuffer(t *testing.T) {
	var buf tailBuffer
	for i := range 10_000 {
		fmt.Fprintln(&buf, "line", i)
	}
	if s := buf.String(); len(s) > 4<<10 || !strings.HasSuffix(s, "line 9999") {
		t.Errorf("got %d bytes ending in %q, want at most 4 KiB ending in the last line", len(s), s[max(0, len(s)-20):])
	}
}

func TestStopped(t *testing.T) {
	p, err := Launch(exec.CommandContext(t.Context(), "sleep", "60"), false)
	if err != nil {
		t.Fatal(err)
	}
	if stopped, err := p.Stopped(); err != nil || stopped {
		t.Errorf("Stopped on a running process = %v, %v; want false, nil", stopped, err)
	}
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.PID(), &status, syscall.WUNTRACED, nil); err != nil || !status.Stopped() {
		t.Fatalf("Wait4 = %v, %v; want a stopped process", status, err)
	}
	if stopped, err := p.Stopped(); err != nil || !stopped {
		t.Errorf("Stopped after SIGSTOP = %v, %v; want true, nil", stopped, err)
	}
	if err := p.Kill(); err != nil {
		t.Fatal(err)
	}
	if stopped, err := p.Stopped(); err == nil {
		t.Errorf("Stopped after Kill = %v, nil; want error", stopped)
	}
}
