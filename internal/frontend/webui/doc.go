// Package webui serves the web UI, which shows the cluster, its locks and their waiters.
//
// The files in the ui directory are embedded in the binary without a build step. They load no
// external resources, and get all data from the JSON API on the same port, which enforces the
// access rules. The file types.d.ts declares the API's response types, so that tsc can type-check
// the scripts.
//
// A view only loads and renders data. The files connection.js, refresh.js and page.js decide for
// all views whether that data is current, and mark the page if it is not.
package webui
