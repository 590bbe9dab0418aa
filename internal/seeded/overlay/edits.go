package main

import (
	"embed"
	"slices"
)

// additions has one new file for each of three packages. The edits call their functions.
//
//go:embed add
var additions embed.FS

// edit replaces a text in a file of the standard library. It adds no line, so that stack traces match Go's sources.
type edit struct {
	reason string
	// function, if set, restricts the edit to that function of the file.
	file, function string
	// In with, § stands for text.
	text, with string
	// count is how often the text must occur, if more than once.
	count int
}

func edits() []edit { return slices.Concat(turns(), randomChoices(), orders()) }

// turns lets only one goroutine of a seeded bubble run at a time. add/runtime.txt has the scheduler.
func turns() []edit {
	return []edit{
		{
			reason: "a goroutine needs a rank",
			file:   "runtime/runtime2.go", text: "*synctestBubble",
			with: "§; turn turn",
		},
		{
			reason: "a bubble needs a schedule",
			file:   "runtime/synctest.go", text: "type synctestBubble struct {",
			with: "§ schedule *Schedule",
		},
		{
			reason: "a new bubble takes the schedule of its test",
			file:   "runtime/synctest.go", function: "synctestRun", text: "gp.bubble = bubble",
			with: "§; beginSchedule(gp)",
		},
		{
			reason: "a goroutine that has become runnable waits for the turn",
			file:   "runtime/proc.go", function: "runqput", text: "next bool) {",
			with: "§ if gp.turn.wanted && !takeTurn(gp) { return }",
		},
		{
			reason: "a new goroutine derives its rank from that of its parent",
			file:   "runtime/proc.go", function: "newproc1", text: "newg.bubble = callergp.bubble",
			with: "§; newg.turn = turn{rank: draw(callergp, forRuntime), wanted: isSeeded(newg) && !parked}",
		},
		{
			reason: "a wait for the program ends the turn, and one for the garbage collector does not",
			file:   "runtime/proc.go", function: "park_m", text: "bubble := gp.bubble",
			with: "§; ends := endsTurn(gp); gp.turn.wanted = ends",
		},
		{
			reason: "a goroutine that need not park after all keeps the turn",
			file:   "runtime/proc.go", function: "park_m", text: "if !ok {",
			with: "§ gp.turn.wanted = false",
		},
		{
			reason: "a goroutine that has parked passes the turn",
			file:   "runtime/proc.go", function: "park_m", text: "schedule()",
			with: "if ends { passTurn(bubble) }; §",
		},
		{
			reason: "a goroutine that ends passes the turn",
			file:   "runtime/proc.go", function: "goexit0", text: "gdestroy(gp)",
			with: "bubble := gp.bubble; §; passTurn(bubble)",
		},
		{
			reason: "a loop around Gosched waits for another goroutine, which needs the turn",
			file:   "runtime/proc.go", text: "func Gosched() {",
			with: "§ if isSeeded(getg()) { mcall(yieldTurn); return }",
		},
		{
			reason: "GC calls Gosched as often as the heap requires, which must not pass the turn",
			file:   "runtime/mgc.go", text: "func GC() {",
			with: "§ defer func(b *synctestBubble) { getg().bubble = b }(getg().bubble); getg().bubble = nil",
		},
		{
			reason: "a mutex changes the order of its waiters after a millisecond of real time",
			file:   "runtime/sema.go", function: "internal_sync_nanotime", text: "return nanotime()",
			with: "if isSeeded(getg()) { return getg().bubble.now }; §",
		},
		{
			reason: "a finalizer may hold a lock, as that of wazero does for mmap, and a wait for it must not end the turn",
			file:   "runtime/proc.go", text: "func internal_sync_runtime_canSpin(i int) bool {",
			with: "§ if isSeeded(getg()) && fingStatus.Load()&fingRunningFinalizer != 0 { mcall(gosched_m); return true }",
		},
		{
			reason: "another core could run between two locked sections",
			file:   "sync/mutex.go", text: "Mutex) Lock() {",
			with: "§ runtime_beforeLock()",
		},
		{
			reason: "another core could run before a write lock",
			file:   "sync/rwmutex.go", text: "Mutex) Lock() {",
			with: "§ runtime_beforeLock()",
		},
		{
			reason: "another core could run before a read lock",
			file:   "sync/rwmutex.go", text: "Mutex) RLock() {",
			with: "§ runtime_beforeLock()",
		},
		{
			reason: "a crash must print the command that repeats it",
			file:   "runtime/panic.go", function: "dopanic_m", text: "if gp.sig != 0 {",
			with: "printCrashNote(); §",
		},
	}
}

// randomChoices derives the random numbers of a goroutine from its rank.
func randomChoices() []edit {
	return []edit{
		{
			reason: "select takes any of its ready cases",
			file:   "runtime/select.go", text: "cheaprandn(uint32(norder + 1))",
			with: "uint32(draw(gp, forRuntime)) % uint32(norder+1)",
		},
		{
			reason: "simultaneous timers fire in any order",
			file:   "runtime/time.go", text: "t.rand = cheaprand()",
			with: "t.rand = uint32(draw(getg(), forRuntime))",
		},
		{
			reason: "a loop over a map starts anywhere; the number is constant during a turn, because caches decide how many loops run",
			file:   "runtime/rand.go", text: "func rand() uint64 {",
			with: "§ if isSeeded(getg()) { return scramble(^getg().turn.rank) }",
		},
		{
			reason: "math/rand needs a sequence of numbers, not that constant",
			file:   "math/rand/rand.go", text: "runtime_rand runtime.rand",
			with: "runtime_rand runtime.programRand",
		},
		{
			reason: "math/rand/v2 needs a sequence too",
			file:   "math/rand/v2/rand.go", text: "runtime_rand runtime.rand",
			with: "runtime_rand runtime.programRand",
		},
		{
			reason: "the seeds of maphash must differ from each other",
			file:   "hash/maphash/maphash_runtime.go", text: "runtime_rand runtime.rand",
			with: "runtime_rand runtime.programRand",
		},
		{
			reason: "the names of temporary files must differ between processes, and only a cold cache needs them",
			file:   "os/tempfile.go", text: "runtime_rand runtime.rand",
			with: "runtime_rand runtime.cheaprand64",
		},
	}
}

// orders removes the orders that depend on addresses, or on the random keys of a process.
func orders() []edit {
	return []edit{
		{
			reason: "select starts its timers in the order of their addresses",
			file:   "runtime/select.go", text: "\tblockTimerChan(c)",
			with: "",
		},
		{
			reason: "select must still start its timers, now in the order in which it polls them",
			file:   "runtime/select.go", text: "nextp = &gp.waiting",
			with: "§; for _, i := range pollorder { if c := scases[i].c; c.timer != nil { blockTimerChan(c) } }",
		},
		{
			reason: "the hash of a map's keys depends on the process, and on the processor's AES instructions",
			file:   "runtime/alg.go", text: "func alginit() {",
			with: "§ for i := range hashkey { hashkey[i] = uintptr(scramble(uint64(i))) }; return",
		},
		{
			reason: "a map that was made outside the bubble, or by an earlier run, would have another seed",
			file:   "internal/runtime/maps/map.go", text: "m.seed = uintptr(rand())", count: 4,
			with: "m.seed = 0",
		},
		{
			reason: "a context needs the age of each child",
			file:   "context/context.go", text: "map[canceler]struct{}", count: 2,
			with: "map[canceler]int64",
		},
		{
			reason: "a new child of a context gets the next number",
			file:   "context/context.go", text: "[child] = struct{}{}",
			with: "[child] = childCount.Add(1)",
		},
		{
			reason: "a context cancels its children in the order of their addresses",
			file:   "context/context.go", text: "child := range c.children",
			with: "_, child := range oldestFirst(c.children)",
		},
	}
}
