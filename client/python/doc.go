// Package python tests the Python client, small.py and the Python examples against real nodes. It
// has no Go API.
package python
