package platform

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
		{v1, "memory/other/memory.limit_in_bytes", noLimit},
		{"", "memory.max", 512 << 20},
	} {
		root := fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemTotal: 4194304 kB\n")},
			"proc/self/cgroup": {Data: []byte(c.membership)},
			"sys/fs/cgroup/db.slice/dynamo.service/memory.max": {Data: []byte("1073741824\n")},
		}
		root["sys/fs/cgroup/"+c.limitFile] = &fstest.MapFile{Data: []byte("536870912\n")}
		if group, machine := systemMemory(root); group != c.want || machine != 4<<30 {
			t.Errorf("%q with 512 MiB in %s: got %d of %d, want %d of 4 GiB", c.membership, c.limitFile, group, machine, c.want)
		}
	}
}

func TestMemoryLimits(t *testing.T) {
	for name, c := range map[string]struct {
		limits                memoryLimits
		available, soft, heap int64
	}{
		"nothing is known":             {memoryLimits{noLimit, noLimit, noLimit}, 0, noLimit, 0},
		"only the machine":             {memoryLimits{noLimit, noLimit, 8000}, 8000, 6400, 2000},
		"a cgroup without a limit":     {memoryLimits{noLimit, noLimit - 4095, 8000}, 8000, 6400, 2000},
		"a container":                  {memoryLimits{noLimit, 2000, 8000}, 2000, 1600, 1200},
		"GOMEMLIMIT":                   {memoryLimits{400, noLimit, 8000}, 400, 400, 400},
		"only GOMEMLIMIT":              {memoryLimits{400, noLimit, noLimit}, 400, 400, 400},
		"GOMEMLIMIT fills a container": {memoryLimits{2000, 2000, 8000}, 2000, 2000, 1600},
	} {
		if l := c.limits; l.available() != c.available || l.softLimit() != c.soft || l.heap() != c.heap {
			t.Errorf("%s: got %d available, a soft limit of %d and a heap of %d; want %d, %d and %d", name, l.available(), l.softLimit(), l.heap(), c.available, c.soft, c.heap)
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

func TestFreeGroupMemory(t *testing.T) {
	const v2, v1 = "0::/pod/node\n", "4:memory:/pod\n"
	for name, c := range map[string]struct {
		membership string
		files      map[string]string
		want       int64
	}{
		"no limit": {v2, map[string]string{"pod/node/memory.max": "max\n", "pod/node/memory.high": "100\n"}, 0},
		"page cache is free": {v2, map[string]string{
			"pod/node/memory.max": "1000\n", "pod/node/memory.current": "900\n",
			"pod/node/memory.stat": "anon 600\nfile 300\nactive_file 50\ninactive_file 150\n",
		}, 300},
		"the parent has less left": {v2, map[string]string{
			"pod/node/memory.max": "1000\n", "pod/node/memory.current": "100\n", "pod/memory.max": "2000\n", "pod/memory.current": "1800\n",
		}, 200},
		"over the limit": {v2, map[string]string{"pod/node/memory.max": "1000\n", "pod/node/memory.current": "1001\n"}, 1},
		"version 1": {v1, map[string]string{
			"memory/pod/memory.limit_in_bytes": "1000\n", "memory/pod/memory.usage_in_bytes": "900\n",
			"memory/pod/memory.stat": "inactive_file 5\ntotal_inactive_file 200\n",
		}, 300},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.membership)}}
		for file, content := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(content)}
		}
		if got := FreeGroupMemory(root); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
