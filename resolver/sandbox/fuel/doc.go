// Package fuel instruments untrusted WebAssembly modules. It parses a core module (WebAssembly 2.0
// without threads and tail calls), rejects input that could overload a compiler, and rewrites the
// code so that execution is bounded, deterministic and reversible. It uses only the standard
// library and runs no code.
//
// Start reading at [Rewrite]. The host uses a [Meter] to supply fuel at run time.
//
// # Fuel
//
// The rewritten module keeps its remaining fuel in the exported global GlobalFuel. Fuel is charged
// at function entries, loop heads and br_table targets, so every cycle in the control flow or call
// graph passes a charge. Each charge prepays the longest path to the next one. If the paths after a
// branch differ by more than a threshold, the longer one pays the difference when it is taken. Bulk
// instructions prepay according to their size operand. Callers pay for small functions that contain
// no loops or calls.
//
// The fuel used is thus an upper bound on the instructions executed, and depends only on the module
// and its input. A given limit stops execution at the same instruction for any slice size.
//
// The module checks GlobalFuel at each loop head, at the end of each function that is not small,
// and during long stretches of work. If it is negative, the module calls the import ImportYield,
// where the host adds fuel or panics. The host can also check its deadline there, so the engine
// needs no other interruption mechanism.
//
// # Call depth
//
// A function that makes calls decrements GlobalDepth on entry, by more than 1 if its frame is
// large, and restores it on return. If it becomes negative, the function traps with unreachable,
// and the host can tell the cause from the global. Unlike a stack limit in bytes, this is
// machine-independent.
//
// # NaN
//
// The bits of a NaN produced by arithmetic depend on the CPU. Each such result is replaced with the
// positive quiet NaN, unless the next instruction consumes it and treats all NaNs alike. In that
// case the rule applies to that instruction's result. By induction, every observable float has the
// same bits on all machines.
//
// # Faults of the compiler
//
// wazero miscompiles some instructions, which gives wrong results without an error. Remainders are
// replaced with a division (rem.go), and the others get copies of their operands (operands.go).
// TestCompilerMatchesInterpreter looks for more.
//
// # State
//
// All mutable globals are exported, so that the host can save and restore them with the memory.
// Info.Restorable reports whether that covers all mutable state.
//
// # Soundness
//
// All indexes are validated against the original module before any index space is extended. Defined
// functions shift by one for the new import; all other additions go at the end of their index
// space. Inserted code either has no stack effect, or passes through the operand or result of the
// adjacent instruction. The rewritten module is therefore valid if and only if the original is. The
// compiler must still type-check it.
package fuel
