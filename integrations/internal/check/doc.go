// Package check has what the tests of this module share: they run installed programs, and compare generated files.
package check
