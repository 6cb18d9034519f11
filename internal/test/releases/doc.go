// Package releases lists the released versions of lockd. To add a release, add a line to
// releases.txt.
//
// Its test TestReleasedDocs checks that the programs, commands and files in the user docs of the
// latest release work with the working tree. It reads them from the release's commit. To break one
// deliberately, add an upgrade step to the changelog and an entry to deliberateBreaks.
package releases
