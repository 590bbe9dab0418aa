// Package wasi implements a deterministic subset of wasi_snapshot_preview1, without files,
// environment variables, network, real time or real randomness.
//
// [Functions] lists the host functions. They operate on a [World], and their results depend only on
// its [Options] and on earlier calls.
package wasi

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
	"math/rand/v2"
)

// Module is the name that modules import the functions from.
const Module = "wasi_snapshot_preview1"

// WASI error numbers.
const (
	wasiSuccess = 0
	wasiBadFD   = 8
	wasiFault   = 21
	wasiInvalid = 28
	wasiNoSys   = 52
	wasiNotDir  = 54
	wasiPipe    = 70 // cannot seek
)

const (
	// MaxLogBytes limits the log output of one run.
	MaxLogBytes = 4 << 10
	// maxVectors bounds the buffers of one read or write and the
	// subscriptions of one poll, as IOV_MAX does.
	maxVectors = 1024
	// clockTick is the number of nanoseconds by which each read advances the monotonic clock, so
	// that a busy-waiting guest terminates.
	clockTick = 1000
	// maxKeptBytes is the largest buffer that Reset keeps.
	maxKeptBytes = 64 << 10
	// exitOutput is the exit code of a module that exceeded MaxStdout.
	exitOutput = 125
)

// Memory is the calling module's linear memory. Each method reports whether the access is in
// bounds.
type Memory interface {
	Read(at, n uint32) ([]byte, bool)
	Write(at uint32, b []byte) bool
	WriteUint32Le(at, v uint32) bool
	WriteUint64Le(at uint32, v uint64) bool
}

// Options configures a World.
type Options struct {
	// WallMs is the fixed wall clock time in Unix milliseconds.
	WallMs uint64
	// MonotonicNs is the initial value of the monotonic clock, at least one tick.
	MonotonicNs uint64
	// Seed determines the random bytes. It is not copied.
	Seed []byte
	// Stdin is the content of standard input. It is not copied.
	Stdin []byte
	// Program is argv[0], the only argument. If it is empty, there are no arguments.
	Program string
	// MaxStdout limits standard output in bytes. If it is 0, the output goes to the log.
	MaxStdout int
}

// World is the WASI state of an instance during one run. It is not safe for concurrent use.
type World struct {
	wallNs      uint64
	monotonicNs uint64
	seed        []byte
	random      *rand.ChaCha8 // nil until it is first needed
	seeded      bool          // random has been seeded for this run
	stdin       []byte        // unread input
	stdout      []byte
	program     string
	maxStdout   int
	overflowed  bool
	log         []byte
	list        []byte // iovecs of the current call
}

// New returns a World.
func New(o Options) *World {
	w := &World{}
	w.Reset(o)
	return w
}

// Reset reinitializes w and reuses its buffers. It invalidates the results of Stdout and Log.
func (w *World) Reset(o Options) {
	const msNs = 1_000_000
	*w = World{
		wallNs:      min(o.WallMs, math.MaxInt64/msNs) * msNs,
		monotonicNs: max(o.MonotonicNs, clockTick),
		seed:        o.Seed, random: w.random, stdin: o.Stdin, stdout: w.stdout[:0], program: o.Program, maxStdout: o.MaxStdout, log: w.log[:0], list: w.list,
	}
	if cap(w.stdout) > maxKeptBytes {
		w.stdout = nil
	}
}

// Bytes returns the capacity of the reusable buffers.
func (w *World) Bytes() int { return cap(w.stdout) + cap(w.log) + cap(w.list) }

// MonotonicNs returns the value of the monotonic clock.
func (w *World) MonotonicNs() uint64 { return w.monotonicNs }

// Stdout returns the standard output. overflowed is true if the module was stopped at MaxStdout.
func (w *World) Stdout() (out []byte, overflowed bool) { return w.stdout, w.overflowed }

// Log returns the first MaxLogBytes of the module's log output.
func (w *World) Log() []byte { return w.log }

// AppendLog adds text to the log.
func (w *World) AppendLog(p []byte) {
	w.log = append(w.log, p[:min(len(p), MaxLogBytes-len(w.log))]...)
}

// print appends p to standard output and reports whether it fit.
func (w *World) print(p []byte) bool {
	if w.maxStdout == 0 {
		w.AppendLog(p)
		return true
	}
	if len(p) > w.maxStdout-len(w.stdout) {
		w.overflowed = true
		return false
	}
	w.stdout = append(w.stdout, p...)
	return true
}

// Stop is returned by a host function to tell its caller to terminate the module, because the module
// has exited or exceeded MaxStdout.
type Stop struct{ ExitCode uint32 }

// call implements a function. It returns a WASI error number, or a Stop to terminate the module.
type call func(w *World, memory Memory, args []uint64) (uint32, *Stop)

// Function is a WASI host function.
type Function struct {
	// Params are its parameters: i = i32, I = i64.
	Params string
	// Returns is true if the function returns an i32 error number, and false if it has no result.
	Returns bool
	call    call
	// Work returns an upper bound on the bytes that a call processes. nil means negligible.
	Work func(memory Memory, args []uint64) uint64
}

// Call runs the function. The upper 32 bits of i32 arguments must be zero. If stop is not nil, the
// caller must terminate the module.
func (f Function) Call(w *World, memory Memory, args []uint64) (errno uint32, stop *Stop) {
	return f.call(w, memory, args)
}

// Functions returns all functions by name. They replace wazero's WASI, which offers files and
// sockets, and has long-running calls that do not check the timeout.
func Functions() map[string]Function {
	plain := func(f func(*World, Memory, []uint64) uint32) call {
		return func(w *World, memory Memory, args []uint64) (uint32, *Stop) { return f(w, memory, args), nil }
	}
	badFD := func(*World, Memory, []uint64) uint32 { return wasiBadFD }
	succeed := func(*World, Memory, []uint64) uint32 { return wasiSuccess }
	// stream builds a function that returns errno for the three standard streams, and wasiBadFD for
	// any other descriptor.
	stream := func(errno uint32) call {
		return plain(func(_ *World, _ Memory, args []uint64) uint32 {
			if !isStream(args[0]) {
				return wasiBadFD
			}
			return errno
		})
	}
	missing := func(*World, Memory, []uint64) uint32 { return wasiNoSys }
	return map[string]Function{
		"args_get":                {"ii", true, plain(arguments), nil},
		"args_sizes_get":          {"ii", true, plain(argumentSizes), nil},
		"environ_get":             {"ii", true, plain(succeed), nil},
		"environ_sizes_get":       {"ii", true, plain(emptyList), nil},
		"clock_res_get":           {"ii", true, plain(clockResolution), nil},
		"clock_time_get":          {"iIi", true, plain(clockTime), nil},
		"fd_advise":               {"iIIi", true, stream(wasiPipe), nil},
		"fd_allocate":             {"iII", true, stream(wasiInvalid), nil},
		"fd_close":                {"i", true, stream(wasiSuccess), nil},
		"fd_datasync":             {"i", true, stream(wasiInvalid), nil},
		"fd_fdstat_get":           {"ii", true, plain(fdStat), nil},
		"fd_fdstat_set_flags":     {"ii", true, stream(wasiSuccess), nil},
		"fd_fdstat_set_rights":    {"iII", true, stream(wasiSuccess), nil},
		"fd_filestat_get":         {"ii", true, plain(fdFileStat), nil},
		"fd_filestat_set_size":    {"iI", true, stream(wasiInvalid), nil},
		"fd_filestat_set_times":   {"iIIi", true, stream(wasiSuccess), nil},
		"fd_pread":                {"iiiIi", true, stream(wasiPipe), nil},
		"fd_prestat_get":          {"ii", true, plain(badFD), nil},
		"fd_prestat_dir_name":     {"iii", true, plain(badFD), nil},
		"fd_pwrite":               {"iiiIi", true, stream(wasiPipe), nil},
		"fd_read":                 {"iiii", true, plain(fdRead), sizeOfVectors},
		"fd_readdir":              {"iiiIi", true, stream(wasiNotDir), nil},
		"fd_renumber":             {"ii", true, plain(badFD), nil},
		"fd_seek":                 {"iIii", true, stream(wasiPipe), nil},
		"fd_sync":                 {"i", true, stream(wasiInvalid), nil},
		"fd_tell":                 {"ii", true, stream(wasiPipe), nil},
		"fd_write":                {"iiii", true, write, sizeOfVectors},
		"path_create_directory":   {"iii", true, plain(badFD), nil},
		"path_filestat_get":       {"iiiii", true, plain(badFD), nil},
		"path_filestat_set_times": {"iiiiIIi", true, plain(badFD), nil},
		"path_link":               {"iiiiiii", true, plain(badFD), nil},
		"path_open":               {"iiiiiIIii", true, plain(badFD), nil},
		"path_readlink":           {"iiiiii", true, plain(badFD), nil},
		"path_remove_directory":   {"iii", true, plain(badFD), nil},
		"path_rename":             {"iiiiii", true, plain(badFD), nil},
		"path_symlink":            {"iiiii", true, plain(badFD), nil},
		"path_unlink_file":        {"iii", true, plain(badFD), nil},
		"poll_oneoff":             {"iiii", true, plain(poll), sizeOfPoll},
		"proc_exit":               {"i", false, exit, nil},
		"proc_raise":              {"i", true, plain(missing), nil},
		"random_get":              {"ii", true, plain(random), BufferLength},
		"sched_yield":             {"", true, plain(succeed), nil},
		"sock_accept":             {"iii", true, plain(badFD), nil},
		"sock_recv":               {"iiiiii", true, plain(badFD), nil},
		"sock_send":               {"iiiii", true, plain(badFD), nil},
		"sock_shutdown":           {"ii", true, plain(badFD), nil},
	}
}

// BufferLength implements Work for arguments (address, length). An out-of-bounds range counts as 0.
func BufferLength(memory Memory, args []uint64) uint64 {
	b, _ := memory.Read(uint32(args[0]), uint32(args[1]))
	return uint64(len(b))
}

// sizeOfVectors adds up the buffers of a read or write.
func sizeOfVectors(memory Memory, args []uint64) uint64 {
	if args[2] > maxVectors {
		return 0
	}
	list, ok := memory.Read(uint32(args[1]), uint32(args[2])*8)
	if !ok {
		return 0
	}
	size := uint64(len(list))
	for ; len(list) > 0; list = list[8:] {
		b, _ := memory.Read(binary.LittleEndian.Uint32(list), binary.LittleEndian.Uint32(list[4:]))
		size += uint64(len(b))
	}
	return size
}

// sizeOfPoll estimates the work of reading and copying the subscriptions.
func sizeOfPoll(_ Memory, args []uint64) uint64 { return min(args[2], maxVectors) * 100 }

// putU32 writes a little-endian number, or returns wasiFault for an invalid address.
func putU32(memory Memory, at uint64, v uint32) uint32 {
	if !memory.WriteUint32Le(uint32(at), v) {
		return wasiFault
	}
	return wasiSuccess
}

func putU64(memory Memory, at, v uint64) uint32 {
	if !memory.WriteUint64Le(uint32(at), v) {
		return wasiFault
	}
	return wasiSuccess
}

func argumentSizes(w *World, memory Memory, args []uint64) uint32 {
	if w.program == "" {
		return emptyList(w, memory, args)
	}
	return max(putU32(memory, args[0], 1), putU32(memory, args[1], uint32(len(w.program)+1)))
}

func arguments(w *World, memory Memory, args []uint64) uint32 {
	if w.program == "" {
		return wasiSuccess
	}
	if !memory.Write(uint32(args[1]), append([]byte(w.program), 0)) {
		return wasiFault
	}
	return putU32(memory, args[0], uint32(args[1]))
}

// emptyList reports an empty environment or argument list.
func emptyList(_ *World, memory Memory, args []uint64) uint32 {
	return max(putU32(memory, args[0], 0), putU32(memory, args[1], 0))
}

const (
	clockRealtime  = 0
	clockMonotonic = 1
	clockProcess   = 2 // CPU time for C's clock(); served by the monotonic clock
	clockThread    = 3
)

func clockResolution(_ *World, memory Memory, args []uint64) uint32 {
	switch args[0] {
	case clockRealtime:
		return putU64(memory, args[1], 1_000_000)
	case clockMonotonic, clockProcess, clockThread:
		return putU64(memory, args[1], clockTick)
	}
	return wasiInvalid
}

func clockTime(w *World, memory Memory, args []uint64) uint32 {
	switch args[0] {
	case clockRealtime:
		return putU64(memory, args[2], w.wallNs)
	case clockMonotonic, clockProcess, clockThread:
		now := w.monotonicNs
		w.sleep(clockTick)
		return putU64(memory, args[2], now)
	}
	return wasiInvalid
}

// sleep advances the monotonic clock without waiting.
func (w *World) sleep(ns uint64) {
	w.monotonicNs = min(w.monotonicNs+min(ns, math.MaxInt64), math.MaxInt64)
}

func random(w *World, memory Memory, args []uint64) uint32 {
	b, ok := memory.Read(uint32(args[0]), uint32(args[1]))
	if !ok {
		return wasiFault
	}
	switch {
	case w.random == nil:
		w.random = rand.NewChaCha8(sha256.Sum256(w.seed))
	case !w.seeded:
		w.random.Seed(sha256.Sum256(w.seed))
	}
	w.seeded = true
	_, _ = w.random.Read(b) // never fails
	return wasiSuccess
}

func exit(_ *World, _ Memory, args []uint64) (uint32, *Stop) {
	return wasiSuccess, &Stop{ExitCode: uint32(args[0])}
}

// characterDevice is the type of the standard streams.
const characterDevice = 2

func isStream(fd uint64) bool { return fd <= 2 }

func fdStat(_ *World, memory Memory, args []uint64) uint32 {
	const rightRead, rightWrite = 1 << 1, 1 << 6
	if !isStream(args[0]) {
		return wasiBadFD
	}
	var stat [24]byte
	stat[0] = characterDevice
	rights := uint64(rightRead)
	if args[0] > 0 {
		rights = rightWrite
	}
	binary.LittleEndian.PutUint64(stat[8:], rights)
	if !memory.Write(uint32(args[1]), stat[:]) {
		return wasiFault
	}
	return wasiSuccess
}

// fdFileStat backs fstat and os.Stdin.Stat, which programs use to detect a terminal.
func fdFileStat(_ *World, memory Memory, args []uint64) uint32 {
	if !isStream(args[0]) {
		return wasiBadFD
	}
	var stat [64]byte // device, inode, type, links, size and three times
	stat[16] = characterDevice
	stat[24] = 1
	if !memory.Write(uint32(args[1]), stat[:]) {
		return wasiFault
	}
	return wasiSuccess
}

// vectors returns a copy of the iovecs of a read or write.
func (w *World) vectors(memory Memory, args []uint64) ([]byte, uint32) {
	if args[2] > maxVectors {
		return nil, wasiInvalid
	}
	list, ok := memory.Read(uint32(args[1]), uint32(args[2])*8)
	if !ok {
		return nil, wasiFault
	}
	w.list = append(w.list[:0], list...) // a read may overwrite it
	return w.list, wasiSuccess
}

// fdRead reads from standard input.
func fdRead(w *World, memory Memory, args []uint64) uint32 {
	if args[0] != 0 {
		return wasiBadFD
	}
	list, errno := w.vectors(memory, args)
	if errno != wasiSuccess {
		return errno
	}
	taken := uint32(0)
	for ; len(list) > 0 && len(w.stdin) > 0; list = list[8:] {
		into, ok := memory.Read(binary.LittleEndian.Uint32(list), binary.LittleEndian.Uint32(list[4:]))
		if !ok {
			return wasiFault
		}
		n := copy(into, w.stdin)
		w.stdin = w.stdin[n:]
		taken += uint32(n)
	}
	return putU32(memory, args[3], taken)
}

// write implements fd_write. In the command form, standard output is the response. All other output
// goes to the log.
func write(w *World, memory Memory, args []uint64) (uint32, *Stop) {
	if args[0] != 1 && args[0] != 2 {
		return wasiBadFD, nil
	}
	list, errno := w.vectors(memory, args)
	if errno != wasiSuccess {
		return errno, nil
	}
	written := uint32(0)
	for ; len(list) > 0; list = list[8:] {
		text, ok := memory.Read(binary.LittleEndian.Uint32(list), binary.LittleEndian.Uint32(list[4:]))
		if !ok {
			return wasiFault, nil
		}
		if args[0] == 2 {
			w.AppendLog(text)
		} else if !w.print(text) {
			return wasiSuccess, &Stop{ExitCode: exitOutput}
		}
		written += uint32(len(text))
	}
	return putU32(memory, args[3], written), nil
}

// poll implements poll_oneoff without blocking. File descriptors are always ready. If the module
// waits only for timers, the monotonic clock jumps to the earliest one.
func poll(w *World, memory Memory, args []uint64) uint32 {
	const subscriptionBytes, eventBytes, absolute = 48, 32, 1
	n := args[2]
	if n == 0 || n > maxVectors {
		return wasiInvalid
	}
	in, ok := memory.Read(uint32(args[0]), uint32(n*subscriptionBytes))
	if !ok {
		return wasiFault
	}
	in = append([]byte{}, in...) // events may overlap it
	wait := make([]uint64, n)
	first := uint64(math.MaxUint64)
	for i := range wait {
		s := in[i*subscriptionBytes:]
		if s[8] == 0 { // a clock
			wait[i] = binary.LittleEndian.Uint64(s[24:])
			if s[40]&absolute != 0 {
				wait[i] -= min(wait[i], w.clock(binary.LittleEndian.Uint32(s[16:])))
			}
		}
		first = min(first, wait[i])
	}
	w.sleep(first)
	events := uint32(0)
	for i := range wait {
		if wait[i] > first {
			continue
		}
		var event [eventBytes]byte
		s := in[i*subscriptionBytes:]
		copy(event[:8], s[:8]) // user data
		event[10] = s[8]
		switch {
		case s[8] == 0:
		case isStream(uint64(binary.LittleEndian.Uint32(s[16:]))):
			event[16] = 1 // bytes ready
		default:
			event[8] = wasiBadFD
		}
		if !memory.Write(uint32(args[1])+events*eventBytes, event[:]) {
			return wasiFault
		}
		events++
	}
	return putU32(memory, args[3], events)
}

func (w *World) clock(id uint32) uint64 {
	if id == clockRealtime {
		return w.wallNs
	}
	return w.monotonicNs
}
