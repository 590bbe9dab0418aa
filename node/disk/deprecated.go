package disk

// Doubt is the former name of VerifyRequests.
//
// Deprecated: Use [VerifyRequests].
type Doubt = VerifyRequests

// Keeper is the former name of IdentityStore.
//
// Deprecated: Use [IdentityStore].
type Keeper = IdentityStore

// Spared is the former name of ReservedFDFS.
//
// Deprecated: Use [ReservedFDFS].
type Spared = ReservedFDFS

// NewSpared is the former name of NewReservedFDFS.
//
// Deprecated: Use [NewReservedFDFS].
func NewSpared(fs FS, dir string) *ReservedFDFS { return NewReservedFDFS(fs, dir) }

// ReplaceAnyway is the former name of ReplaceUsingReserve.
//
// Deprecated: Use [ReplaceUsingReserve].
func ReplaceAnyway(fs FS, dir, name string, b []byte) error {
	return ReplaceUsingReserve(fs, dir, name, b)
}

// Doubtful is the former name of NeedsVerification.
//
// Deprecated: Use [NeedsVerification].
const Doubtful = NeedsVerification

// Format3 reports whether the directory is marked for storage format 3 or higher.
//
// Deprecated: Use [IdentityStore.MarkedFormat].
func (id *IdentityStore) Format3() bool { return id.MarkedFormat() >= 3 }

// MarkFormat3 marks the directory for storage format 3.
//
// Deprecated: Use [IdentityStore.MarkFormat].
func (id *IdentityStore) MarkFormat3() error { return id.MarkFormat(3) }
