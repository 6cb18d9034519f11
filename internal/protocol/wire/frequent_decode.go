package wire

import "github.com/lockd/lockd/internal/protocol/locktypes"

func (m *Acquire) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.ID = a.uint()
	m.Trace = a.bytes()
	m.Request = readRequest(a.array())
	names := a.array()
	m.Names = makeList[string](names)
	for i := range m.Names {
		m.Names[i] = names.string()
	}
	m.Mode = locktypes.Mode(a.uint())
	m.Limit = uint32(a.uint())
	m.Wait = a.duration()
	m.Owner = a.uint()
	m.Reentrant = a.bool()
	m.Delay = a.duration()
	m.Lease = a.id()
	m.LeaseTTL = a.duration()
	m.Value = a.bytes()
	m.Metadata = a.bytes()
	m.Priority = uint8(a.uint())
	m.SlotCount = uint32(a.uint())
	m.Parent = a.uint()
	m.MinHold = a.duration()
	m.Options = readOptions(a.array())
}

func (m *Release) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.ID = a.uint()
	m.Trace = a.bytes()
	m.Request = readRequest(a.array())
	m.Name = a.string()
	m.Token = a.uint()
	m.Options = readOptions(a.array())
}

func (m *ReleaseLease) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.ID = a.uint()
	m.Trace = a.bytes()
	m.Name = a.string()
	m.Lease = a.id()
	m.Token = a.uint()
	m.After = a.duration()
	m.Options = readOptions(a.array())
}

func (m *UpdateKeys) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.ID = a.uint()
	m.Trace = a.bytes()
	m.Request = readRequest(a.array())
	keys := a.array()
	m.Keys = makeList[KeyUpdate](keys)
	for i := range m.Keys {
		key := keys.array()
		m.Keys[i] = KeyUpdate{
			Name:     key.string(),
			InUse:    key.bool(),
			Token:    key.uint(),
			Deadline: key.duration(),
			Action:   locktypes.KeyAction(key.uint()),
			TTL:      key.duration(),
			Value:    key.bytes(),
			Revision: key.uint(),
		}
		key.skipRest()
	}
	m.Metadata = a.bytes()
	guard := a.array()
	m.Guard = locktypes.KeyGuard{
		Term:     guard.uint(),
		NotAfter: guard.duration(),
		Revision: guard.uint(),
		Margin:   guard.duration(),
		Owner:    guard.uint(),
	}
}

func (m *Reply) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.ID = a.uint()
	m.Index = a.uint()
	m.Clock = a.duration()
	m.Outcome = readOutcome(a.array())
}

func (m *WaitOver) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.Session = readRef(a.array())
	m.Seq = a.uint()
	m.Index = a.uint()
	m.Clock = a.duration()
	m.Outcome = readOutcome(a.array())
}

func (m *Forward) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.Batch = a.uint()
	commands := a.array()
	m.Commands = makeList[Command](commands)
	for i := range m.Commands {
		command := commands.array()
		m.Commands[i] = Command{Trace: command.bytes(), Data: command.bytes()}
		command.skipRest()
	}
}

func (m *Forwarded) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.Batch = a.uint()
	m.Clock = a.duration()
	results := a.array()
	m.Results = makeList[Result](results)
	for i := range m.Results {
		result := results.array()
		m.Results[i] = Result{
			Position: result.uint(),
			Index:    result.uint(),
			NoEffect: result.bool(),
			Outcome:  readOutcome(result.array()),
		}
		result.skipRest()
	}
	load := a.array()
	m.Load = Load{Latency: load.duration(), Target: load.duration(), Share: uint32(load.uint())}
}

func (m *Metadata) decodeFrom(body []byte) {
	a := readArray(&cursor{body: body})
	m.Identity = a.string()
	m.Host = a.string()
	m.PID = a.uint()
	m.Trace = a.bytes()
	m.Program = a.string()
	m.Candidate = a.bool()
	m.Finished = a.bool()
}

func readRef(a arrayReader) Ref {
	ref := Ref{ID: a.id(), Index: a.uint()}
	a.skipRest()
	return ref
}

func readRequest(a arrayReader) (req Request) {
	req.Session = readRef(a.array())
	req.Seq = a.uint()
	req.Acked = a.uint()
	waits := a.array()
	req.AckedWaits = makeList[uint64](waits)
	for i := range req.AckedWaits {
		req.AckedWaits[i] = waits.uint()
	}
	a.skipRest()
	return req
}

func readOptions(list arrayReader) []Option {
	options := makeList[Option](list)
	for i := range options {
		a := list.array()
		options[i] = Option{Tag: locktypes.OptionTag(a.uint()), Number: a.uint(), Data: a.bytes(), Droppable: a.bool()}
		a.skipRest()
	}
	return options
}

func readOutcome(a arrayReader) (o Outcome) {
	o.Code = Code(a.uint())
	o.Token = a.uint()
	o.Floor = a.uint()
	o.Deadline = a.duration()
	o.WaitersAhead = a.uint()
	o.WaitersBehind = a.uint()

	hold := a.array()
	o.PreviousHold = locktypes.HoldEnd{How: locktypes.EndReason(hold.uint()), Token: hold.uint()}
	hold.skipRest()

	o.Slot = uint32(a.uint())
	cycle := a.array()
	o.Cycle = makeList[DeadlockStep](cycle)
	for i := range o.Cycle {
		step := cycle.array()
		o.Cycle[i] = DeadlockStep{
			Session:  readRef(step.array()),
			Owner:    step.uint(),
			Name:     step.string(),
			Metadata: step.bytes(),
		}
		step.skipRest()
	}
	o.Holder = a.string()

	result := a.array()
	o.PreviousResult = locktypes.WorkResult{
		Outcome:     locktypes.Outcome(result.uint()),
		HasExitCode: result.bool(),
		ExitCode:    uint32(result.uint()),
		Message:     result.string(),
	}
	result.skipRest()

	blockers := a.array()
	o.BlockedBy = makeList[Blocker](blockers)
	for i := range o.BlockedBy {
		blocker := blockers.array()
		o.BlockedBy[i] = Blocker{Token: blocker.uint(), Trace: blocker.bytes(), Blocked: blocker.duration()}
		blocker.skipRest()
	}
	o.Item = a.string()
	o.PoolCount = uint32(a.uint())
	a.skipRest()
	return o
}
