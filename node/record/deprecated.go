package record

// CrowdedActors is the former name of ActorPruneThreshold.
//
// Deprecated: Use [ActorPruneThreshold].
const CrowdedActors = ActorPruneThreshold

// On is the former name of InList.
//
// Deprecated: Use [EntryFlags.InList].
func (f EntryFlags) On(l List) bool { return f.InList(l) }

// ErrShape is the former name of ErrMalformed.
//
// Deprecated: Use [ErrMalformed].
var ErrShape = ErrMalformed
