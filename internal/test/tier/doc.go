// Package tier keeps slow tests out of the quick run, which is make test or a plain go test.
//
// A test belongs to the quick tier unless its first statement calls [System] or [Full]. Those tests
// are skipped unless the -run flag selects them. Any pattern counts, so "go test -run TestName"
// always runs that test, and "go test -run ." runs all tests.
//
// Only the main module has tiers. The tests of the nested modules always run.
package tier
