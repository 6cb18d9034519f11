// Package rolling tests rolling restarts, replacements and upgrades. It runs real lockd processes
// under client load and operates them with the lockd CLI. No request may fail, and no holder may
// lose its lock. The package also compares the current CLI with the CLI of each released version.
// It contains only tests.
package rolling
