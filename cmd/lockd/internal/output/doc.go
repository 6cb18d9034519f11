// Package output prints tables, JSON, messages and progress for the CLI. Tables and messages are
// sanitized, because they can contain text from other clients.
//
// The package also detects terminals and controls their input mode and foreground process group.
package output
