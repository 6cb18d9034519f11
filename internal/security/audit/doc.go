// Package audit writes audit records as JSON lines. Writing is asynchronous and never blocks the
// caller.
package audit
