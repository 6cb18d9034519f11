// Package service provides the parts that long-running commands share: logging, telemetry, signal
// handling, and the notifications to systemd with the sd_notify(3) protocol.
package service
