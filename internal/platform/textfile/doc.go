// Package textfile reads small user-supplied text files, such as settings, keys, certificates and
// address lists.
package textfile
