// Package python runs the tests of the Python client, of small.py and of the examples in Python against real nodes. There is no Go to import.
package python
