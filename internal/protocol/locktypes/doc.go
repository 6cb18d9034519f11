// Package locktypes names what clients, the protocol and the lock table say of locks: how one is held, how a hold ended, and what a token is worth.
// The numbers are part of the protocol and of the stored state, and never change their meaning.
package locktypes
