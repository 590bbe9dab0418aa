package main

import (
	"testing"
	"testing/fstest"
)

func TestSystemMemory(t *testing.T) {
	const (
		v2 = "0::/db.slice/dynamo.service\n"
		v1 = "5:cpu,cpuacct:/other\n4:hugetlb,memory:/db.slice/dynamo.service\n0::/other\n"
	)
	for _, c := range []struct {
		membership, limitFile string
		want                  int64
	}{
		{v2, "db.slice/dynamo.service/memory.max", 512 << 20},
		{v2, "db.slice/dynamo.service/memory.high", 512 << 20},
		{v2, "db.slice/memory.max", 512 << 20},
		{v2, "other/memory.max", 1 << 30},
		{"0::/\n", "memory.max", 512 << 20},
		{v1, "memory/db.slice/dynamo.service/memory.limit_in_bytes", 512 << 20},
		{v1, "memory/db.slice/memory.limit_in_bytes", 512 << 20},
		{v1, "memory/memory.limit_in_bytes", 512 << 20},
		{v1, "memory/other/memory.limit_in_bytes", 4 << 30},
		{"", "memory.max", 512 << 20},
	} {
		root := fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemTotal: 4194304 kB\n")},
			"proc/self/cgroup": {Data: []byte(c.membership)},
			"sys/fs/cgroup/db.slice/dynamo.service/memory.max": {Data: []byte("1073741824\n")},
		}
		root["sys/fs/cgroup/"+c.limitFile] = &fstest.MapFile{Data: []byte("536870912\n")}
		if got := systemMemory(root); got != c.want {
			t.Errorf("%q with 512 MiB in %s: got %d, want %d", c.membership, c.limitFile, got, c.want)
		}
	}
}

func TestParseMemory(t *testing.T) {
	for s, want := range map[string]int64{
		"max\n":                 0,
		"536870912\n":           512 << 20,
		"9223372036854771712\n": 9223372036854771712,
		"MemTotal:       16384 kB\nMemFree:  1 kB\n": 16 << 20,
		"MemTotal: 9223372036854775807 kB":           0,
		"":                                           0,
	} {
		if got := parseMemory(s); got != want {
			t.Errorf("%q: %d bytes, want %d", s, got, want)
		}
	}
}
