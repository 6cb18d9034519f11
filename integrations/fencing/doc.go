// Package fencing tests the examples of docs/fencing.md, as they stand on that page. There is no Go to import.
//
// The tests run on Linux, with PostgreSQL, sqlite3, curl, flock and Python 3.11. Object storage is a mock, and also MinIO if minio is on the PATH.
package fencing
