package wire

// A frequent message has hand-written methods instead of using go-msgpack, whose reflection takes
// several percent of a busy cluster's CPU time for such a message. Other messages need no methods.
// FuzzFrequent checks that the methods agree with go-msgpack.
type frequent interface {
	// appendTo appends the encoding of the message to b.
	appendTo(b []byte) []byte
	// decodeFrom decodes a valid body into the zero message, which does not alias body.
	decodeFrom(body []byte)
}

func (m *Acquire) appendTo(b []byte) []byte {
	b = appendStruct(b, 19)
	b = appendUint(b, m.ID)
	b = appendBytes(b, m.Trace)
	b = appendRequest(b, &m.Request)
	b = appendList(b, m.Names)
	for _, name := range m.Names {
		b = appendString(b, name)
	}
	b = appendUint(b, uint64(m.Mode))
	b = appendUint(b, uint64(m.Limit))
	b = appendDuration(b, m.Wait)
	b = appendUint(b, m.Owner)
	b = appendBool(b, m.Reentrant)
	b = appendDuration(b, m.Delay)
	b = appendBytes(b, m.Lease[:])
	b = appendDuration(b, m.LeaseTTL)
	b = appendBytes(b, m.Value)
	b = appendBytes(b, m.Metadata)
	b = appendUint(b, uint64(m.Priority))
	b = appendUint(b, uint64(m.SlotCount))
	b = appendUint(b, m.Parent)
	b = appendDuration(b, m.MinHold)
	return appendOptions(b, m.Options)
}

func (m *Release) appendTo(b []byte) []byte {
	b = appendStruct(b, 6)
	b = appendUint(b, m.ID)
	b = appendBytes(b, m.Trace)
	b = appendRequest(b, &m.Request)
	b = appendString(b, m.Name)
	b = appendUint(b, m.Token)
	return appendOptions(b, m.Options)
}

func (m *ReleaseLease) appendTo(b []byte) []byte {
	b = appendStruct(b, 7)
	b = appendUint(b, m.ID)
	b = appendBytes(b, m.Trace)
	b = appendString(b, m.Name)
	b = appendBytes(b, m.Lease[:])
	b = appendUint(b, m.Token)
	b = appendDuration(b, m.After)
	return appendOptions(b, m.Options)
}

func (m *UpdateKeys) appendTo(b []byte) []byte {
	b = appendStruct(b, 6)
	b = appendUint(b, m.ID)
	b = appendBytes(b, m.Trace)
	b = appendRequest(b, &m.Request)
	b = appendList(b, m.Keys)
	for _, key := range m.Keys {
		b = appendStruct(b, 8)
		b = appendString(b, key.Name)
		b = appendBool(b, key.InUse)
		b = appendUint(b, key.Token)
		b = appendDuration(b, key.Deadline)
		b = appendUint(b, uint64(key.Action))
		b = appendDuration(b, key.TTL)
		b = appendBytes(b, key.Value)
		b = appendUint(b, key.Revision)
	}
	b = appendBytes(b, m.Metadata)

	b = appendStruct(b, 5)
	b = appendUint(b, m.Guard.Term)
	b = appendDuration(b, m.Guard.NotAfter)
	b = appendUint(b, m.Guard.Revision)
	b = appendDuration(b, m.Guard.Margin)
	return appendUint(b, m.Guard.Owner)
}

func (m *Reply) appendTo(b []byte) []byte {
	b = appendStruct(b, 4)
	b = appendUint(b, m.ID)
	b = appendUint(b, m.Index)
	b = appendDuration(b, m.Clock)
	return appendOutcome(b, &m.Outcome)
}

func (m *WaitOver) appendTo(b []byte) []byte {
	b = appendStruct(b, 5)
	b = appendRef(b, &m.Session)
	b = appendUint(b, m.Seq)
	b = appendUint(b, m.Index)
	b = appendDuration(b, m.Clock)
	return appendOutcome(b, &m.Outcome)
}

func (m *Forward) appendTo(b []byte) []byte {
	b = appendStruct(b, 2)
	b = appendUint(b, m.Batch)
	b = appendList(b, m.Commands)
	for _, command := range m.Commands {
		b = appendStruct(b, 2)
		b = appendBytes(b, command.Trace)
		b = appendBytes(b, command.Data)
	}
	return b
}

func (m *Forwarded) appendTo(b []byte) []byte {
	b = appendStruct(b, 4)
	b = appendUint(b, m.Batch)
	b = appendDuration(b, m.Clock)
	b = appendList(b, m.Results)
	for i := range m.Results {
		result := &m.Results[i]
		b = appendStruct(b, 4)
		b = appendUint(b, result.Position)
		b = appendUint(b, result.Index)
		b = appendBool(b, result.NoEffect)
		b = appendOutcome(b, &result.Outcome)
	}

	b = appendStruct(b, 3)
	b = appendDuration(b, m.Load.Latency)
	b = appendDuration(b, m.Load.Target)
	return appendUint(b, uint64(m.Load.Share))
}

func (m *Metadata) appendTo(b []byte) []byte {
	b = appendStruct(b, 7)
	b = appendString(b, m.Identity)
	b = appendString(b, m.Host)
	b = appendUint(b, m.PID)
	b = appendBytes(b, m.Trace)
	b = appendString(b, m.Program)
	b = appendBool(b, m.Candidate)
	return appendBool(b, m.Finished)
}

func appendRef(b []byte, ref *Ref) []byte {
	b = appendStruct(b, 2)
	b = appendBytes(b, ref.ID[:])
	return appendUint(b, ref.Index)
}

func appendRequest(b []byte, req *Request) []byte {
	b = appendStruct(b, 4)
	b = appendRef(b, &req.Session)
	b = appendUint(b, req.Seq)
	b = appendUint(b, req.Acked)
	b = appendList(b, req.AckedWaits)
	for _, seq := range req.AckedWaits {
		b = appendUint(b, seq)
	}
	return b
}

func appendOptions(b []byte, options []Option) []byte {
	b = appendList(b, options)
	for _, option := range options {
		b = appendStruct(b, 4)
		b = appendUint(b, uint64(option.Tag))
		b = appendUint(b, option.Number)
		b = appendBytes(b, option.Data)
		b = appendBool(b, option.Droppable)
	}
	return b
}

func appendOutcome(b []byte, o *Outcome) []byte {
	b = appendStruct(b, 14)
	b = appendUint(b, uint64(o.Code))
	b = appendUint(b, o.Token)
	b = appendUint(b, o.Floor)
	b = appendDuration(b, o.Deadline)
	b = appendUint(b, o.WaitersAhead)
	b = appendUint(b, o.WaitersBehind)

	b = appendStruct(b, 2)
	b = appendUint(b, uint64(o.PreviousHold.How))
	b = appendUint(b, o.PreviousHold.Token)

	b = appendUint(b, uint64(o.Slot))
	b = appendList(b, o.Cycle)
	for _, step := range o.Cycle {
		b = appendStruct(b, 4)
		b = appendRef(b, &step.Session)
		b = appendUint(b, step.Owner)
		b = appendString(b, step.Name)
		b = appendBytes(b, step.Metadata)
	}
	b = appendString(b, o.Holder)

	b = appendStruct(b, 4)
	b = appendUint(b, uint64(o.PreviousResult.Outcome))
	b = appendBool(b, o.PreviousResult.HasExitCode)
	b = appendUint(b, uint64(o.PreviousResult.ExitCode))
	b = appendString(b, o.PreviousResult.Message)

	b = appendList(b, o.BlockedBy)
	for _, blocker := range o.BlockedBy {
		b = appendStruct(b, 3)
		b = appendUint(b, blocker.Token)
		b = appendBytes(b, blocker.Trace)
		b = appendDuration(b, blocker.Blocked)
	}
	b = appendString(b, o.Item)
	return appendUint(b, uint64(o.PoolCount))
}
