// Package peers is how a node deals with the other nodes of its cluster: what it tells whoever probes its Raft port (Detail), what the nodes ask
// each other there (Question), what they are called and where they serve clients (Directory), and how well this one reaches them (Checker).
package peers
