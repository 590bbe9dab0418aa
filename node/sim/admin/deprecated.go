package admin

import "context"

// Mend is the former name of FixResolver.
//
// Deprecated: Use [Admin.FixResolver].
func (a *Admin) Mend(ctx context.Context) { a.FixResolver(ctx) }
