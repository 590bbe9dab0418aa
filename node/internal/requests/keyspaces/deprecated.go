package keyspaces

import "context"

// Remember is the former name of EnableAncestors.
//
// Deprecated: Use [Keyspaces.EnableAncestors].
func (k *Keyspaces) Remember(ctx context.Context) error { return k.EnableAncestors(ctx) }
