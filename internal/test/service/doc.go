// Package service tests the programs in examples/service, which the guide "Locks in a web service"
// shows. TestHandlers checks their status codes and their shutdown. TestReplicas runs them under
// load and faults, and is the soak suite "service".
package service
