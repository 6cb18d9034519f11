// Package docgen keeps the documentation consistent with the code.
//
// A generated section of a document lies between the lines "<!-- generated: NAME -->" and
// "<!-- end -->". [Check] compares the section with text generated from the code, or updates it if
// REWRITE=1 is set in the environment.
//
// [Examples], [Blocks] and [Permissions] parse the other parts, so that tests can verify them.
package docgen
