package conn

// HasWriteDeadline reports whether the stream has set a write deadline on its connection.
func (s *Stream) HasWriteDeadline() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.writeDeadline.IsZero()
}
