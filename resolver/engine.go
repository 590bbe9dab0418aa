package resolver

import "context"

// Engine runs modules in the place of the one in this process. A cluster that is simulated in WebAssembly has no machine
// code of its own, and would interpret.
type Engine interface {
	// Check is as that of this package.
	Check(l Limits, module []byte) (Info, error)
	// Load is as that of Runtime, and says what Check does of the module.
	Load(ctx context.Context, l Limits, module, config []byte) (Merger, Info, error)
}

// Merger is a module in another Engine. It is safe for concurrent use.
type Merger interface {
	// Merge is as that of Module.
	Merge(ctx context.Context, req Request, maxOutputBytes int) (Response, Outcome, error)
	// Close frees it.
	Close(ctx context.Context) error
}

// Updater is a Merger that also supports operations and features. If an Engine returns a Merger
// that does not implement it, the module has no optional features.
type Updater interface {
	Merger
	// Update implements Module.Update.
	Update(ctx context.Context, req UpdateRequest, maxOutputBytes int) (Response, Outcome, error)
	// Description implements Module.Description.
	Description() Description
}
