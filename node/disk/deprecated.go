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
