// Package prereq ends tests that lack a prerequisite, such as an installed program. Such a test is
// skipped, so that the tests pass with only Go installed. With CI=true, it fails instead.
package prereq
