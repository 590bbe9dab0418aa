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
