package upgrade_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/sim/recorded"
	"dynamo/tests/testcluster"
)

var (
	recordName   = flag.String("record", "", `name of a new recording; one that starts with "resolvers" or "forks" gets those instead of the usual data`)
	recordBinary = flag.String("record.binary", "", "binary of the release to record")
	recordFormat = flag.Int("record.format", 9, "highest storage format that the release may use")
	recordFlags  = flag.String("record.flags", "", "further flags of its nodes, such as --max-format=6")
	recordGo     = flag.Bool("record.go", false, "include the resolver in Go, which adds a megabyte")
)

// TestRecord adds a recording to sim/recorded.
func TestRecord(t *testing.T) {
	if *recordName == "" {
		t.Skip("runs only with -record NAME")
	}
	ofResolvers := strings.HasPrefix(*recordName, "resolvers")
	nodes := testcluster.Nodes(t, 4)
	if ofResolvers {
		nodes = nodes[:1]
	}
	for i, n := range nodes { // the simulated network tells nodes apart by their hosts
		for _, address := range []*string{&n.HTTP, &n.Peer, &n.Gossip} {
			*address = strings.Replace(*address, "127.0.0.1", fmt.Sprint("127.0.0.", i+1), 1)
		}
	}
	r := startRecorder(t, *recordBinary, nodes)
	switch {
	case ofResolvers:
		r.recordResolvers(slices.DeleteFunc(releasedResolvers(), func(r releasedResolver) bool { return r.template == "go" && !*recordGo }))
		r.copyFiles()
	case strings.HasPrefix(*recordName, "forks"):
		r.recordForks()
	default:
		r.recordData()
		r.copyFiles()
	}
	r.save()
}

func startRecorder(t *testing.T, binary string, nodes []*testcluster.Node) *recorder {
	c := &cluster{t: t, Cluster: testcluster.New(t, testcluster.Config{Binary: binary, Nodes: nodes, Partitions: 16})}
	r := &recorder{cluster: c, format: *recordFormat, client: &recorded.Client{
		Transport: &http.Transport{DisableKeepAlives: true},
		Host:      func(id string) string { return c.Node(id).HTTP },
	}}
	r.start(c.IDs()...)
	return r
}

// recorder writes to the cluster of a release, and notes what a later release must answer. It takes only contexts
// from the responses, and no expectations, except in recordForks.
type recorder struct {
	*cluster
	format int
	client *recorded.Client
	out    recorded.Recording
}

func (r *recorder) start(ids ...string) {
	for _, id := range ids {
		assert.OK(r.t, r.Node(id).Start(strings.Fields(*recordFlags)...))
	}
	r.WaitReady(ids...)
}

// now sends a request to the recorded release, and returns the context of the response.
func (r *recorder) now(s recorded.Step) string {
	r.t.Helper()
	assert.OK(r.t, r.client.Send(r.t.Context(), s))
	return r.client.Last.Context
}

// later notes requests for the release that opens the recording.
func (r *recorder) later(steps ...recorded.Step) { r.out.Steps = append(r.out.Steps, steps...) }

// preferenceList returns the primaries of a key, and then its fallbacks.
func (r *recorder) preferenceList(keyspace, key string) []string {
	var place struct {
		Nodes []string `json:"preference_list"`
	}
	assert.OK(r.t, json.Unmarshal(r.await(200, "n1", "GET", "/v1/cluster/ring?keyspace="+keyspace+"&key="+key, "").Body, &place))
	return place.Nodes
}

func (r *recorder) backUp() {
	out, err := exec.CommandContext(r.t.Context(), r.Binary, "backup", r.Dir+recorded.BackupDir, "--endpoint", r.Node("n1").URL()).CombinedOutput()
	if err != nil {
		r.t.Fatalf("backup: %v\n%s", err, out)
	}
}

// copyFiles takes the files of a cluster that has stopped.
func (r *recorder) copyFiles() {
	r.out.End = time.Now().UTC()
	file, err := os.ReadFile(r.File)
	assert.OK(r.t, err)
	r.out.Files = map[string][]byte{recorded.ClusterFile: bytes.ReplaceAll(file, []byte(r.Dir), nil)}
	assert.OK(r.t, filepath.WalkDir(r.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Dir(path) == r.Dir { // the top has the logs
			return err
		}
		name := strings.TrimPrefix(path, r.Dir)
		if isDisposable(name) {
			return nil
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(r.Dir)) {
			return fmt.Errorf("%s contains the name of a local directory", name)
		}
		r.out.Files[name] = content
		return err
	}))
}

// save writes the recording.
func (r *recorder) save() {
	slices.SortStableFunc(r.out.Steps, func(a, b recorded.Step) int { return int(a.Delay - b.Delay) })
	archive, err := r.out.Encode()
	assert.OK(r.t, err)
	assert.OK(r.t, os.WriteFile("../../sim/recorded/testdata/"+*recordName+recorded.Suffix, archive, 0o644))
}

// isDisposable reports whether a file only reserves space, or has machine code that a node compiles again.
func isDisposable(name string) bool {
	return strings.Contains(name, "ballast") || strings.Contains(name, "/compiled/")
}
