// Package cmdline parses a command line in which flags and arguments may appear in any order, and
// suggests corrections for misspelled names.
package cmdline
