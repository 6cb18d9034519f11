// Package otlptest provides an OpenTelemetry protocol (OTLP) receiver for tests. It runs a gRPC
// server and an HTTP server on loopback, and stores the data that exporters send to them.
//
// A Receiver is safe for concurrent use. It stops when the test that started it ends.
package otlptest
