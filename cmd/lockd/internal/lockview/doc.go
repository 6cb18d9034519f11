// Package lockview describes locks, pools, holders, waiters and breaks in the text that several
// groups of commands print. It sends no requests.
package lockview
