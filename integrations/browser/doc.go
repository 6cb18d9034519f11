// Package browser contains end-to-end tests of the web UI. They drive a browser against real nodes
// and clients.
//
// By default, the tests use Chromium, and are skipped if it is not on the PATH. With
// LOCKD_BROWSER=firefox, they use Firefox, and fail if it is not on the PATH.
package browser
