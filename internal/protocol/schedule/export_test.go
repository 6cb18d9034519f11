package schedule

// Forget makes the next call compute its period.
func (s *Schedule) Forget() { s.known.Store(nil) }
