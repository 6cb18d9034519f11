// Package socket reads and writes TCP connections with fewer wake-ups of threads than package net needs.
//
// A [Writer] never waits, so the goroutine that has a message can send it itself. On Linux the system calls also bypass Go's scheduler,
// which is safe as they cannot block. The scheduler would wake its monitor thread for them, and that one would hand the processor to yet
// another thread whenever the kernel runs the receiver of a message before the sender's call has returned.
package socket
