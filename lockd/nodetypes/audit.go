package nodetypes

// AuditKey is the change that an UpdateKeys request makes to one key.
type AuditKey struct {
	Lock   string `json:"lock"`
	Action string `json:"action"`
	Token  uint64 `json:"token,omitempty"`  // token of the existing key
	TTL    int64  `json:"ttl_ms,omitempty"` // new TTL; -1 means unlimited
}
