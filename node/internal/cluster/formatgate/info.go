package formatgate

import (
	"errors"

	"dynamo/node/problem"
	"dynamo/node/schema"
)

// Info returns the highest active and the highest available format, for the cluster status.
func (g *Gate) Info() schema.FormatInfo {
	active := g.activeFormat()
	info := schema.FormatInfo{Active: active, Available: active}
	for ; info.Available < Latest; info.Available++ {
		if e, ok := errors.AsType[*problem.Error](g.For(info.Available + 1).Check()); ok {
			info.Reason = e.Detail
			break
		}
	}
	return info
}
