// Package output prints tables, JSON, messages and progress for the CLI. Tables and messages are
// sanitized, because they can contain text from other clients.
package output
