package measure

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParseBuilds(t *testing.T) {
	for list, want := range map[string][]build{
		"bin/dynamo":           {{"dynamo", "bin/dynamo"}},
		"/tmp/a=b/dynamo":      {{"dynamo", "/tmp/a=b/dynamo"}},
		"old=/a,new=bin/x=y":   {{"old", "/a"}, {"new", "bin/x=y"}},
		"v1.2=./dynamo-v1.2.0": {{"v1.2", "./dynamo-v1.2.0"}},
	} {
		if got, err := parseBuilds(list); err != nil || !slices.Equal(got, want) {
			t.Errorf("parseBuilds(%q) = %v, %v; want %v", list, got, err, want)
		}
	}
	for _, list := range []string{"", "old=", "old=/a,/b", "old=/a,old=/b", "old=/a,"} {
		if got, err := parseBuilds(list); err == nil {
			t.Errorf("parseBuilds(%q) = %v, want an error", list, got)
		}
	}
}

func TestUsageErrors(t *testing.T) {
	for _, args := range []string{
		"-stores riak", "-modes slow", "-rounds 0", "-duration 1ms", "-clients 0", "-keys 10", "-value-bytes 0", "-o yaml", "rest", "-nonsense",
		"-memory 4", "-memory 0GiB", "-settle -1s", "-cart-history -1", "-batch-duration 1s",
	} {
		if _, err := parse(strings.Fields(args), io.Discard); !errors.As(err, new(usageError)) {
			t.Errorf("parse(%q) = %v, want a usage error", args, err)
		}
	}
}

func TestDirectoriesBecomeAbsolute(t *testing.T) {
	for _, args := range []string{"-cache stores", "-cache stores -data ../disk"} {
		o, err := parse(strings.Fields(args), io.Discard)
		if err != nil || !filepath.IsAbs(o.cache) || !filepath.IsAbs(o.data) {
			t.Errorf("parse(%q) has the directories %q and %q, %v; want absolute paths", args, o.cache, o.data, err)
		}
	}
}

func TestChosenStoresKeepTheirOrder(t *testing.T) {
	o, err := parse([]string{"-stores", "redis, dynamo", "-modes", "all"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"dynamo", "redis"}; !slices.Equal(o.stores, want) {
		t.Errorf("stores = %v, want %v", o.stores, want)
	}
	if !slices.Equal(o.modes, modeNames()) {
		t.Errorf("modes = %v, want all", o.modes)
	}
}

func TestPortsAreFreeAndDifferent(t *testing.T) {
	for _, text := range []string{"", "1", "5-4", "0-100", "10000-70000", "10000-10001", "10000-20000x"} {
		if _, err := parsePorts(text, 0); err == nil {
			t.Errorf("parsePorts(%q) succeeded", text)
		}
	}
	p, err := parsePorts("27900-27963", 1)
	if err != nil {
		t.Fatal(err)
	}
	first, err := p.take(1)
	if err != nil {
		t.Skip("no free port: ", err)
	}
	l, err := net.Listen("tcp", first[0])
	if err != nil {
		t.Skip("port was taken concurrently: ", err)
	}
	defer func() { _ = l.Close() }()
	all, err := p.take(20)
	if err != nil {
		t.Skip("fewer than 20 free ports: ", err)
	}
	slices.Sort(all)
	if len(slices.Compact(all)) != 20 || slices.Contains(all, first[0]) {
		t.Errorf("ports = %v, want 20 different ones without %s, which is taken", all, first[0])
	}
}

func TestServersDoNotInheritGoTuning(t *testing.T) {
	got := withoutGoTuning([]string{"GOGC=400", "HOME=/h", "GOMEMLIMIT=1GiB", "GOMAXPROCS=1", "GOGCX=1"})
	if want := []string{"HOME=/h", "GOGCX=1"}; !slices.Equal(got, want) {
		t.Errorf("environment = %v, want %v", got, want)
	}
}

func TestParseProc(t *testing.T) {
	stat := "42 (odd) name) S 1 42 42 0 -1 4194560 1 0 0 0 150 50 7 3 20 0 9 0 100 1 1"
	if got, err := parseCPU(stat); err != nil || got != 2100*time.Millisecond {
		t.Errorf("parseCPU = %v, %v; want 2.1s", got, err)
	}
	if _, err := parseCPU("42 (short) S"); err == nil {
		t.Error("parseCPU of a short line succeeded")
	}
	if got, err := parsePeak("Name:\tx\nVmHWM:\t    2048 kB\nVmRSS:\t 1024 kB\n"); err != nil || got != 2<<20 {
		t.Errorf("parsePeak = %v, %v; want 2 MiB", got, err)
	}
	if _, err := parsePeak("Name:\tx\n"); err == nil {
		t.Error("parsePeak without VmHWM succeeded")
	}
}
