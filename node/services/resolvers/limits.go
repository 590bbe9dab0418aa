package resolvers

import (
	"dynamo/node/config"
	"dynamo/resolver"
)

// extraFuelPerByte raises the default fuel for three values of 1 MiB to 3.4 billion. Scripts and Go guests need
// 2.6 to 3.3 billion for such documents. More would not be used up within the default resolver_timeout.
const extraFuelPerByte = 800

// ResolverLimits converts the limits of the cluster file to the limits of a merge.
func ResolverLimits(l config.Limits) resolver.Limits {
	limits := resolver.Limits{
		MemoryBytes: uint64(l.ResolverMemoryBytes), ModuleBytes: l.ResolverModuleBytes, OutputBytes: l.MaxValueBytes,
		Timeout: l.ResolverTimeout, CallDepth: l.ResolverCallDepth, Fuel: uint64(l.ResolverFuel),
	}
	if l.HasDefaultFuel() {
		limits.ExtraFuelPerByte = extraFuelPerByte
	}
	return limits
}
