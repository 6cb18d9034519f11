// Package page limits the entries of a response, so that the response fits in one frame.
package page
