// Package browser contains end-to-end tests of the web UI. They drive Chromium against real nodes
// and clients, and are skipped if Chromium is not on the PATH.
package browser
