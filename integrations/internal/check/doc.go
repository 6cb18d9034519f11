// Package check provides test helpers for running external programs and verifying generated files.
package check
