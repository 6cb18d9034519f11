// Package textfile reads the small text files that people and their tools write for lockd: settings, keys, certificates, lists.
package textfile
