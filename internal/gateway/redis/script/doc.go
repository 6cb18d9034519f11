// Package script runs the Lua 5.1 scripts of Redis clients on gopher-lua, with limits on every
// resource that a script can consume.
//
// gopher-lua provides the parser, the compiler and the virtual machine, but no resource limits.
// This package adds them in three places:
//
//   - The virtual machine polls its context before every instruction. The context is a meter,
//     which counts the instructions and checks the clock (meter.go).
//   - Before compilation, every operation that allocates memory or changes a table is rewritten to
//     a call of an intrinsic, a Go function that charges the meter first (rewrite.go).
//   - The libraries of gopher-lua are never opened. The functions in this package replace them,
//     and charge the meter for their work.
//
// The scanner (scanner.go) and the rewriter also replace or reject the constructs that gopher-lua
// gets wrong. Tests compare the results with Redis for programs from testdata/grammar.txt.
//
// The libraries are immutable and shared by all runs of an Engine. Scripts cannot create
// metatables, so a metatable marks a table as read-only.
package script
