// Package releases lists the released versions of lockd for the compatibility tests. To add a
// release, add a line to releases.txt.
package releases
