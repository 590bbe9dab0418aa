// Package platform finds the limits that the operating system sets for a node, and reports the node's
// start to systemd.
package platform

import (
	"cmp"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// noLimit is the size of a limit that is not set or not known.
const noLimit = math.MaxInt64

// memoryLimits are the bounds on the memory of this process, in bytes.
type memoryLimits struct {
	// runtime is GOMEMLIMIT, and group the lowest limit of the cgroups.
	runtime, group, machine int64
}

// available returns the lowest limit, or 0 if there is none.
func (l memoryLimits) available() int64 {
	if n := min(l.runtime, l.group, l.machine); n != noLimit {
		return n
	}
	return 0
}

// hard returns the limit that the kernel enforces, or 0 if it is not known.
func (l memoryLimits) hard() int64 {
	l.runtime = noLimit
	return l.available()
}

// softLimit returns the memory of the Go runtime at which the garbage collector must run more often.
func (l memoryLimits) softLimit() int64 {
	if l.runtime != noLimit || l.available() == 0 {
		return l.runtime
	}
	return l.available() / 10 * 8 // leave room for memory outside the heap, such as machine code
}

// heap returns the memory that the Go runtime may use all the time, or 0 if it is not known.
func (l memoryLimits) heap() int64 {
	switch {
	case l.runtime != noLimit:
		return min(l.runtime, min(l.group, l.machine)/10*8)
	case l.group < l.machine:
		return l.group / 10 * 6 // package budget of the node divides the rest
	}
	return l.available() / 4 // other processes may share the machine
}

// LimitMemory sets the soft memory limit of the Go runtime, and returns assembly.Options.MemoryLimitBytes,
// MemoryBytes and HeapBytes.
func LimitMemory() (limitBytes, memoryBytes, heapBytes int64) {
	l := memoryLimits{runtime: debug.SetMemoryLimit(-1)} // -1 only reads the limit
	l.group, l.machine = systemMemory(os.DirFS("/"))
	l.machine = min(l.machine, sysctlMemory())
	debug.SetMemoryLimit(l.softLimit())
	return l.hard(), l.available(), l.heap()
}

// systemMemory returns the lowest cgroup limit and the machine's memory, from /proc and /sys of root.
func systemMemory(root fs.FS) (group, machine int64) {
	// Which files exist depends on the system and the cgroup version. A missing file sets no limit.
	read := func(name string) string {
		b, _ := fs.ReadFile(root, name)
		return string(b)
	}
	group = noLimit
	for _, name := range cgroupLimitFiles(read("proc/self/cgroup")) {
		group = min(group, cmp.Or(parseMemory(read(name)), noLimit))
	}
	return group, cmp.Or(parseMemory(read("proc/meminfo")), noLimit)
}

// FreeGroupMemory returns the memory that is left below the hard limits of the cgroups, at least 1, or 0
// if there is no limit. The caches of files and directories count as free, because the kernel reclaims them.
func FreeGroupMemory(root fs.FS) int64 {
	read := func(name string) string {
		b, _ := fs.ReadFile(root, name) // as in systemMemory
		return string(b)
	}
	free := int64(noLimit)
	for _, name := range cgroupLimitFiles(read("proc/self/cgroup")) {
		dir, file := path.Split(name)
		limit := parseMemory(read(name))
		if limit == 0 || file == "memory.high" { // that one throttles, and kills nothing
			continue
		}
		usageFile, statPrefix := "memory.current", ""
		if file == "memory.limit_in_bytes" {
			usageFile, statPrefix = "memory.usage_in_bytes", "total_"
		}
		used := parseMemory(read(dir + usageFile))
		for line := range strings.Lines(read(dir + "memory.stat")) {
			key, value, _ := strings.Cut(line, " ")
			if key == statPrefix+"active_file" || key == statPrefix+"inactive_file" || key == "slab_reclaimable" {
				used -= parseMemory(value)
			}
		}
		free = min(free, max(limit-max(used, 0), 1))
	}
	if free == noLimit {
		return 0
	}
	return free
}

// cgroupLimitFiles returns the memory limit files of the process's cgroup and of all its ancestors.
// membership is /proc/self/cgroup, which has a line "ID:CONTROLLERS:PATH" for each hierarchy.
func cgroupLimitFiles(membership string) []string {
	var v1, v2 string
	for line := range strings.SplitSeq(membership, "\n") {
		switch fields := strings.SplitN(line, ":", 3); {
		case len(fields) < 3:
		case fields[1] == "":
			v2 = fields[2]
		case slices.Contains(strings.Split(fields[1], ","), "memory"):
			v1 = fields[2]
		}
	}
	var files []string
	add := func(mount, group, name string) {
		for group = path.Join("/", group); group != "/"; group = path.Dir(group) {
			files = append(files, path.Join(mount, group, name))
		}
		files = append(files, path.Join(mount, name))
	}
	add("sys/fs/cgroup/memory", v1, "memory.limit_in_bytes")
	add("sys/fs/cgroup", v2, "memory.max")
	add("sys/fs/cgroup", v2, "memory.high")
	return files
}

// parseMemory parses a cgroup limit or the first line of /proc/meminfo. It returns 0 if there is no
// number.
func parseMemory(s string) int64 {
	unit := int64(1)
	if total, ok := strings.CutPrefix(s, "MemTotal:"); ok {
		s, _, _ = strings.Cut(total, "kB")
		unit = 1 << 10
	}
	n, err := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		return 0
	}
	return n * unit
}
