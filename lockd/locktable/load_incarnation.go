package locktable

// Incarnation returns the incarnation ID of the cluster that wrote the checkpoint. The ID is part
// of the meta record, so it is available before any record is added.
func (l *Loader) Incarnation() [16]byte {
	id, _ := l.table.Incarnation()
	return id
}
