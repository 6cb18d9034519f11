// Package clockskew lets a test skew the clocks of its own process. It supports jumps and drift of
// both the wall clock and the monotonic clock. Because it patches package runtime, the skew affects
// everything in the process, including timers.
//
// # Usage
//
// The command in cmd writes patched copies of three runtime files, and an overlay file that makes
// the compiler use them. The clockskew build tag enables Set:
//
//	overlay=$(go run ./internal/test/clockskew/cmd DIR)
//	go test -overlay=$overlay -tags=clockskew -run . ./internal/test/nemesis
//
// Without the tag, Enabled is false and Set does nothing. The patches match exact text in the
// installed Go distribution. If a new Go version changes that text, no overlay is produced and the
// error names the missing text.
//
// # Limitations
//
// System calls are not affected. CLOCK_MONOTONIC and CLOCK_BOOTTIME, when read via
// golang.org/x/sys/unix, return the system's time, and waits in the kernel keep their length. A
// timer fires when the scheduler next checks it after the skewed clock has passed its deadline.
package clockskew
