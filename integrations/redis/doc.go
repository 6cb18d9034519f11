// Package redis tests the Redis protocol of "lockd gateway" with real processes. It runs unmodified
// lock libraries, compares the gateway's replies with those of redis-server, and checks mutual
// exclusion while nodes and gateways are killed.
//
// LOCKD_SEED selects the random inputs. The -short flag reduces the number of commands and faults.
package redis
