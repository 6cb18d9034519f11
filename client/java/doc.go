// Package java tests the Java client against real nodes. It has no Go API.
package java
