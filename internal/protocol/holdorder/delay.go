package holdorder

import "time"

// MaxEntryDelay bounds the error of a recorded time if a node applied the log entry late. A node
// counts an entry as recent only for this long after it last confirmed that it was up to date.
// Nodes and clients must use the same bound, because both match the records of two nodes by time.
const MaxEntryDelay = 5 * time.Second
