package apitypes

// Origin is the JSON form of [client.Origin].
type Origin struct {
	Program   string `json:"program,omitempty"`
	Account   string `json:"account,omitempty"`
	TraceID   string `json:"trace_id,omitempty"`
	Candidate bool   `json:"candidate,omitempty"` // the request is that of a candidate or a pool's member
}
