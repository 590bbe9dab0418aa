package versions

import (
	"context"
	"encoding/json"

	"dynamo/node/config"
	"dynamo/node/wire"
)

// CandidateLife is the former name of UnusedModuleTTL.
//
// Deprecated: Use [UnusedModuleTTL].
const CandidateLife = UnusedModuleTTL

// Shelf is the former name of ModuleStorage.
//
// Deprecated: Use [ModuleStorage].
type Shelf = ModuleStorage

// Guarded is the former name of LawCheckingMerger.
//
// Deprecated: Use [LawCheckingMerger].
type Guarded = LawCheckingMerger

// BindFirst is the former name of BindInitial.
//
// Deprecated: Use [Resolvers.BindInitial].
func (r *Resolvers) BindFirst(ctx context.Context, keyspaces []config.Keyspace) {
	r.BindInitial(ctx, keyspaces)
}

// Serve answers a message of another node. handled is false if Handlers has no function for it.
//
// Deprecated: Use [Resolvers.Handlers].
func (r *Resolvers) Serve(ctx context.Context, m wire.Message) (reply wire.Message, handled bool, err error) {
	mux := r.Handlers()
	if mux[m.Kind()] == nil {
		return nil, false, nil
	}
	reply, err = mux.Handle(ctx, "", m)
	return reply, true, err
}

// Certificate returns this node's last stored check result for a version as JSON, or nil.
//
// Deprecated: It can have the samples of any keyspace. Use [Laws.CertificateIn].
func (l *Laws) Certificate(id [32]byte) json.RawMessage {
	list := l.storedCertificates(id)
	if len(list) == 0 {
		return nil
	}
	b, _ := json.Marshal(list[0].LawCertificate) // it comes from JSON
	return b
}
