// Package jvm provides the flags with which tests run Java programs and the Java compiler.
package jvm
