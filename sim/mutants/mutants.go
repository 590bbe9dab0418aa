// Package mutants implements mutation tests for the simulator. It defines deliberately broken
// variants of the node, all of which the simulator must detect.
//
// The node's sources have no hooks for this. [Overlay] writes modified copies of them and a file
// for the go command's -overlay flag. One binary then contains every [Mutant], and package mutant
// selects the active one.
package mutants

import "slices"

// Mutant is one broken variant.
type Mutant struct {
	// Name selects the mutant at run time.
	Name string
	// Rule describes the injected bug, and Promise the guarantee that it should violate.
	Rule, Promise string
	Edits         []Edit
	// drill or script is the test that catches the mutant. Both are empty if random faults do.
	drill, script string
}

// guarded returns a mutant whose edits take effect only while it is active.
func guarded(name, rule, promise string, edits ...Edit) Mutant {
	return Mutant{Name: name, Rule: rule, Promise: promise, Edits: edits}
}

// drilled is like guarded, for a mutant that a drill catches. That makes the drill one of the quick tests.
func drilled(drill, name, rule, promise string, edits ...Edit) Mutant {
	m := guarded(name, rule, promise, edits...)
	m.drill = drill
	return m
}

// scripted is like guarded, for a mutant that a script of package mistakes catches.
func scripted(script, name, rule, promise string, edits ...Edit) Mutant {
	m := guarded(name, rule, promise, edits...)
	m.script = script
	return m
}

// All returns all mutants.
func All() []Mutant {
	return slices.Concat(causality(), ancestry(), exactMerges(), timeOrders(), requests(), replicatedHistory(), partitions(), horizons(), marksAndLimits(), minorities(), attributes(), expiry(), retention(), deltas(), writes(), quorums(), repairs(), disks(), restarts(), garbageCollection(), transfers(), trash(), watches(), damage(), membershipCommands(), canStop(), rollouts(), admission(), conditions(), corrections(), recoveries(), resets(), deletes(), doubtfulMerges(), rejoins(), quarantines(), contexts(), policies(), lwwContexts(), reusedKeys(), limits(), batches(), hungDisks(), hosts(), slowNodes(), falseExcuses())
}

// Drills maps each mutant that chaos tests catch rarely or slowly to the drill that catches it.
func Drills() map[string]string { return byName(func(m Mutant) string { return m.drill }) }

// Scripts names the script of package mistakes that catches each mutant of admission.
func Scripts() map[string]string { return byName(func(m Mutant) string { return m.script }) }

// byName maps the names of the mutants to one of their fields, unless that is empty.
func byName(field func(Mutant) string) map[string]string {
	values := make(map[string]string)
	for _, m := range All() {
		if value := field(m); value != "" {
			values[m.Name] = value
		}
	}
	return values
}
