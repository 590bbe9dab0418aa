package resolver

import (
	"errors"
	"fmt"
	"strings"
)

// The error of a call that has exhausted a limit names the key of that limit in the cluster file.
const (
	fuelAdvice     = "to allow more, raise limits.resolver_fuel"
	timeoutAdvice  = "unless the node is overloaded, raise limits.resolver_timeout"
	oversizeAdvice = "to allow more, raise max_value_bytes"
)

// ErrMemoryLimit is the cause of a failed call that has evidently reached Limits.MemoryBytes. The call's Code
// tells how the module reacted: it may trap, exit or return an error.
var ErrMemoryLimit = errors.New("the module has reached its memory limit; to allow more, raise limits.resolver_memory_bytes")

// withLeastFuelSetting completes fuelAdvice for a call that had extra fuel. A node that is given a value for
// resolver_fuel grants no extra fuel, so a small increase would lower the limit.
func withLeastFuelSetting(err error, limit uint64) error {
	const maxFactor = 1 + fuelBytes/fuelDivisor
	const million = 1_000_000
	setting := (limit/maxFactor + million - 1) / million * million
	return fmt.Errorf("%w above %d", err, setting)
}

// withMemoryCause adds ErrMemoryLimit to the error of a call that has run out of memory. The engine refuses
// memory.grow without telling the host, so the evidence is the module's message or a nearly full memory.
func (m *Module) withMemoryCause(err error, o Outcome) error {
	e, ok := errors.AsType[*Error](err)
	if !ok || e.Err != nil || m.pages < m.runtime.limits.pages() { // the module's own maximum is lower
		return err
	}
	crashed := e.Code == CodeTrap || e.Code == CodeExit
	// Go, QuickJS and the built-in resolvers say the first, and Rust the second.
	saysSo := strings.Contains(e.Message, "out of memory") || strings.Contains(e.Message, "memory allocation of")
	isNearlyFull := o.MemoryBytes > m.maxMemoryBytes()/8*7
	// These are the reports of the engines. A resolver's own refusal may quote the same words from a value.
	reportsNoMemory := strings.HasSuffix(e.Message, "out of memory") ||
		strings.Contains(e.Message, "InternalError: out of memory") ||
		strings.Contains(e.Message, "out of memory, or an exception")
	if (crashed && (saysSo || isNearlyFull)) || (e.Code == CodeGuestError && reportsNoMemory) {
		return &Error{Code: e.Code, Message: e.Message, Err: ErrMemoryLimit}
	}
	return err
}
