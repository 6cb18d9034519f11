// Package docgen keeps the manual equal to what the code says.
//
// A part stands in a document between the lines "<!-- generated: NAME -->" and "<!-- end -->". The test that calls Check compares it with
// the text made from the code; with REWRITE=1 in the environment it writes that text into the document instead.
//
// Rights reads what people have written, so that tests can try whether it is so.
package docgen
