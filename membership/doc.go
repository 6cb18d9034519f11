// Package membership provides node discovery and failure detection for a cluster. It uses the SWIM
// gossip protocol (Das, Gupta and Motivala, 2002) with the Lifeguard extensions (Dadgar, Phillips
// and Currey, 2017), as implemented by hashicorp/memberlist. No other package imports memberlist.
//
// Gossip is advisory. It supplies addresses and failure hints, but never changes the Raft
// configuration or a lock. Messages are authenticated with a key that all nodes share (see
// [Keyring]), so any holder of that key can impersonate a node. A node proves its identity with a
// certificate on its Raft port.
//
// The package has three parts:
//
//   - [Gossip] maintains the member list and each member's metadata ([Meta]), reports suspected
//     failures, reconnects to lost members and rotates keys.
//   - [Advise] is the autopilot policy. It is a pure function that selects the next server to
//     promote, replace or remove.
//   - [CheckQuorum] checks that a configuration change leaves a healthy majority of voters.
package membership
