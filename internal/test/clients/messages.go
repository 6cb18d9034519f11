package clients

// Request is a line of input to a driver. The package comment lists the fields of each operation.
type Request struct {
	ID         int      `json:"id"`
	Op         string   `json:"op"`
	TargetID   int      `json:"of,omitempty"`
	Endpoints  []string `json:"endpoints,omitempty"`
	TTLMillis  int64    `json:"ttl_ms,omitempty"`
	Identity   string   `json:"identity,omitempty"`
	Program    string   `json:"program,omitempty"`
	Credential string   `json:"credential,omitempty"`
	Name       string   `json:"name,omitempty"`
	Names      []string `json:"names,omitempty"`
	Shared     bool     `json:"shared,omitempty"`
	Slots      int      `json:"slots,omitempty"`
	Count      int      `json:"count,omitempty"`
	Priority   int      `json:"priority,omitempty"`
	Parent     int      `json:"parent,omitempty"`
	Reentrant  bool     `json:"reentrant,omitempty"`
	Value      string   `json:"value,omitempty"`
	WaitMillis *int     `json:"wait_ms,omitempty"`
	Ref        string   `json:"ref,omitempty"`
	Token      uint64   `json:"token,omitempty"`
	Prefix     bool     `json:"prefix,omitempty"`
	Current    bool     `json:"current,omitempty"`
	After      string   `json:"after,omitempty"`
	Liveness   bool     `json:"liveness,omitempty"`
	Block      string   `json:"block,omitempty"`
	Prefer     string   `json:"prefer,omitempty"`
	Background bool     `json:"background,omitempty"`

	DelayMillis   int64 `json:"delay_ms,omitempty"`
	TimeoutMillis int64 `json:"timeout_ms,omitempty"`
	Nested        bool  `json:"nested,omitempty"`
	Interrupt     bool  `json:"interrupt,omitempty"`

	DeadlineMillis int64 `json:"deadline_ms,omitempty"`
	Detached       bool  `json:"detached,omitempty"`

	AtLeastMillis    int64 `json:"at_least_ms,omitempty"`
	AfterMillis      int64 `json:"after_ms,omitempty"`
	YieldAfterMillis int64 `json:"yield_after_ms,omitempty"`
	Prepare          bool  `json:"prepare,omitempty"`
	Waiter           int   `json:"waiter,omitempty"`

	Every             string `json:"every,omitempty"`
	Attempts          int    `json:"attempts,omitempty"`
	RetryFailed       bool   `json:"retry_failed,omitempty"`
	ExpectEveryMillis int64  `json:"expect_every_ms,omitempty"`
	AtMostMillis      int64  `json:"at_most_ms,omitempty"`

	Any          bool  `json:"any,omitempty"`
	SettleMillis int64 `json:"settle_ms,omitempty"`

	By          string `json:"by,omitempty"`
	Reason      string `json:"reason,omitempty"`
	GraceMillis int64  `json:"grace_ms,omitempty"`
	Now         bool   `json:"now,omitempty"`

	Fail     bool    `json:"fail,omitempty"`
	Outcome  string  `json:"outcome,omitempty"`
	ExitCode *uint32 `json:"exit_code,omitempty"`
	Text     string  `json:"message,omitempty"`

	CAFile         string `json:"ca_file,omitempty"`
	CertFile       string `json:"cert_file,omitempty"`
	KeyFile        string `json:"key_file,omitempty"`
	CredentialFile string `json:"credential_file,omitempty"`
	Insecure       bool   `json:"insecure,omitempty"`
}

// Response is a line of output from a driver. It is an event if Event is set, and otherwise the
// result of a request.
type Response struct {
	ID        int    `json:"id"`
	Event     string `json:"event,omitempty"`
	Error     string `json:"error,omitempty"`
	Message   string `json:"message,omitempty"`
	Token     uint64 `json:"token,omitempty"`
	Floor     uint64 `json:"floor,omitempty"`
	Previous  string `json:"previous,omitempty"`
	Slot      int    `json:"slot,omitempty"`
	Ref       string `json:"ref,omitempty"`
	Held      bool   `json:"held,omitempty"`
	Valid     bool   `json:"valid,omitempty"`
	Validity  string `json:"validity,omitempty"`
	Value     string `json:"value,omitempty"`
	Identity  string `json:"identity,omitempty"`
	Kind      string `json:"kind,omitempty"`
	Name      string `json:"name,omitempty"`
	EndReason string `json:"how,omitempty"`
	Revision  string `json:"revision,omitempty"`
	Priority  int    `json:"priority,omitempty"`
	Holders   int    `json:"holders,omitempty"`
	Waiting   int    `json:"waiting,omitempty"`
	Drained   bool   `json:"drained,omitempty"`

	Deadline  bool    `json:"deadline,omitempty"`
	Granted   int     `json:"granted,omitempty"`
	Failed    int     `json:"failed,omitempty"`
	CPUMicros float64 `json:"cpu_us,omitempty"`

	Item      string `json:"item,omitempty"`
	PoolCount int    `json:"pool_count,omitempty"`

	PreviousOutcome  string  `json:"previous_outcome,omitempty"`
	PreviousExitCode *uint32 `json:"previous_exit_code,omitempty"`

	Origin
	Operator
	Liveness
}

// Origin describes the source of a hold or wait.
type Origin struct {
	Program string `json:"program,omitempty"`
	Account string `json:"account,omitempty"`
	TraceID string `json:"trace_id,omitempty"`
}

// Operator describes a break.
type Operator struct {
	By        string `json:"by,omitempty"`
	ByAccount string `json:"by_account,omitempty"`
	Reason    string `json:"reason,omitempty"`
}

// Liveness describes the most recent contact with a holder.
type Liveness struct {
	State              string  `json:"state,omitempty"`
	KeepAliveAgeMillis float64 `json:"keepalive_age_ms,omitempty"`
	DisconnectedMillis float64 `json:"disconnected_ms,omitempty"`
	ExpiresInMillis    float64 `json:"expires_in_ms,omitempty"`
}
