// Package javaproject compiles Java programs together with the lockd client.
package javaproject
