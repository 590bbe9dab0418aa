// Package hostile builds misbehaving modules for tests of the resolver sandbox. They cover the
// limits on time, stack, memory and size, as well as invalid addresses, responses and host calls.
// [Attacks] lists all of them. The package runs no modules itself.
package hostile

import "slices"

// Attack is a module and its expected outcome under the default limits.
type Attack struct {
	Name   string
	Module []byte
	// Config is given to the module, if any.
	Config []byte
	// Refused is the expected error code from loading, or empty if the module loads.
	Refused string
	// Fails is the expected error code of a merge, or empty if merges succeed deterministically.
	Fails string
	// Clock is true if the module hits the timeout when its fuel is unlimited.
	Clock bool
}

// Attacks returns all cases. Their names are unique.
func Attacks() []Attack {
	return slices.Concat(Times(), Stacks(), Memories(), HostCalls(), Pointers(), Answers(), States(), Traps(), Shapes())
}

// exhausts returns a case that runs out of fuel or time.
func exhausts(name string, p moduleSpec) Attack {
	return Attack{Name: name, Module: p.Encode(), Fails: "fuel", Clock: true}
}

func fails(name, code string, p moduleSpec) Attack {
	return Attack{Name: name, Module: p.Encode(), Fails: code}
}

// merges returns a case whose merges are expected to succeed.
func merges(name string, p moduleSpec) Attack { return fails(name, "", p) }

func refused(name, code string, p moduleSpec) Attack {
	return Attack{Name: name, Module: p.Encode(), Refused: code}
}
