// Package rolling tests rolling restarts, replacements and upgrades. It runs real lockd processes
// under client load and operates them with the lockd CLI. No request may fail, and no holder may
// lose its lock. The package contains only tests.
//
// The tests that match ^Test(Mixed|Released) run the current build together with an earlier
// version, and compare their CLIs. They are skipped unless LOCKD_OLD selects that version: "latest"
// for the latest release, or a commit.
package rolling
