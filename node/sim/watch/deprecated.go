package watch

// Unsettled is the former name of FindGarbage.
//
// Deprecated: Use [Watcher.FindGarbage].
func (w *Watcher) Unsettled() (key, reason string) { return w.FindGarbage() }

// Look is the former name of Scan.
//
// Deprecated: Use [Watcher.Scan].
func (w *Watcher) Look() { w.Scan() }

// Mixed is the former name of PartlySuperseded.
//
// Deprecated: Use [Watcher.PartlySuperseded].
func (w *Watcher) Mixed(keyspace, key string) bool { return w.PartlySuperseded(keyspace, key) }

// Of is the former name of Observations.
//
// Deprecated: Use [Watcher.Observations].
func (w *Watcher) Of(keyspace, key string) (out []string) { return w.Observations(keyspace, key) }
