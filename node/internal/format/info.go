package format

import (
	"errors"

	"dynamo/node/problem"
	"dynamo/node/schema"
)

// Info returns the active and the available format, for the cluster status.
func (g *Gate) Info() schema.FormatInfo {
	info := schema.FormatInfo{Active: Previous, Available: Latest}
	if g.Active() {
		info.Active = Latest
	} else if e, ok := errors.AsType[*problem.Error](g.Check()); ok {
		info.Available, info.Reason = Previous, e.Detail
	}
	return info
}
