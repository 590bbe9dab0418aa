package costs

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	dynamo "dynamo/client"
	"dynamo/internal/assert"
)

var timedFeatures = flag.String("features", "", "measure only the features that match this regular expression, with -binary")

// TestFeatureTime prints the CPU time of each feature through each interface, as a multiple of the least that the job
// needs. The time is that of the client and three real nodes. The least of a command includes the start of a process.
func TestFeatureTime(t *testing.T) {
	if *timedBinary == "" {
		t.Skip(`run by "make bench-features"`)
	}
	plain, encrypted := newUser(t, ""), newUser(t, "secret: "+rand.Text()+rand.Text()+"\n")
	typeScript := plain.startDriver("node", "../clients/testdata/features.mjs")
	python := plain.startDriver("python3", "../clients/testdata/features.py")
	for _, f := range slices.Repeat(features()[:2], 10) { // until Node.js has compiled the path of a request
		plain.driverCalls(f, f.inputs[0], typeScript, true)()
	}
	fmt.Println("| feature | input | least | HTTP | encrypted nodes | Go | TypeScript | Python | command |\n" + strings.Repeat("| --- ", 9) + "|")
	for _, f := range features() {
		if !regexp.MustCompile(*timedFeatures).MatchString(f.name) {
			continue
		}
		if f.least == nil {
			f.least = f.http
		}
		for _, in := range f.inputs {
			turns := []func() float64{
				plain.calls(f, in, f.least), plain.calls(f, in, f.http), encrypted.calls(f, in, f.http), plain.calls(f, in, f.goClient),
				plain.driverCalls(f, in, typeScript, f.goClient != nil || strings.HasPrefix(f.name, onlyTypeScript)),
				plain.driverCalls(f, in, python, f.goClient != nil), plain.commandCalls(f, in),
				plain.commandCalls(feature{command: []string{"version"}}, input{bytes: 1}),
			}
			// The interfaces take turns. Other work only adds time, so the best turn counts.
			best := slices.Repeat([]float64{math.Inf(1)}, len(turns))
			for range *timedRounds {
				for i, turn := range turns {
					if turn != nil {
						best[i] = min(best[i], turn())
					}
				}
			}
			printFeature(f, in, best[:len(best)-1], best[len(best)-1])
		}
	}
}

// printFeature prints one row. seconds begins with the least, and ends with the command. start is the time of "dynamo version".
func printFeature(f feature, in input, seconds []float64, start float64) {
	size := fmt.Sprint(in.bytes, " bytes")
	if in.keys > 0 {
		size = fmt.Sprint(in.keys)
	}
	cells := []string{f.name, size, fmt.Sprintf("%.2f ms", 1000*seconds[0])}
	for i, used := range seconds[1:] {
		least := seconds[0]
		if i == len(seconds)-2 {
			least += start
		}
		cell := ""
		if !math.IsInf(used, 1) {
			cell = fmt.Sprintf("%.1f×", used/least)
		}
		cells = append(cells, cell)
	}
	fmt.Printf("| %s |\n", strings.Join(cells, " | "))
}

// user has a cluster, and all interfaces to it.
type user struct {
	*timedCluster
	goClient *dynamo.Client
	// body is that of the latest bare request.
	body bytes.Buffer
	// drivers are the IDs of the processes that run the other clients.
	drivers []int
	// prepared has the data that exists.
	prepared map[string]bool
	names    int
	// untimed is the CPU time in seconds that the jobs of the current turn have spent on their preparation.
	untimed float64
}

func newUser(t *testing.T, yaml string) *user {
	rules := cartResolver{name: "rules", resolverFile: resolverFile{content: []byte("n: sum\n"), extension: ".yaml"}}
	u := &user{timedCluster: startTimedCluster(t, yaml, []cartResolver{rules}), prepared: map[string]bool{}}
	u.goClient = u.Client(u.Nodes[0].ID)
	u.command("keyspace", "create", "lww", "--conflict", "lww")
	assert.OK(t, os.WriteFile(filepath.Join(u.Dir, "script.js"), []byte("export const merge3 = (base, a, b) => ({ ...a, ...b });\n"), 0o600))
	return u
}

func (u *user) newName() string {
	u.names++
	return fmt.Sprint("new", u.names)
}

// seconds returns the CPU time of run in the nodes and in all clients.
func (u *user) seconds(run func()) float64 {
	total := func() time.Duration {
		var commands unix.Rusage
		assert.OK(u.t, unix.Getrusage(unix.RUSAGE_CHILDREN, &commands))
		return u.cpu() + u.cpuOf(append([]int{os.Getpid()}, u.drivers...)...) + time.Duration(commands.Utime.Nano()+commands.Stime.Nano())
	}
	u.awaitIdle(5 * time.Millisecond)
	before := total()
	run()
	u.awaitIdle(5 * time.Millisecond) // the third replica may still be writing
	return (total() - before).Seconds()
}

// jobs returns the jobs of one turn, and stores the data that they need.
func (u *user) jobs(f feature, in input) []job {
	j := job{Keyspace: cmp.Or(f.keyspace, plainKeyspace), Key: fmt.Sprint("k", in.bytes, "-", in.keys), Keys: in.keys, value: document(in.bytes)}
	j.file = filepath.Join(u.Dir, j.Key)
	u.prepare(j.file+".json", func(path string) { assert.OK(u.t, os.WriteFile(path, j.value, 0o600)) })
	switch {
	case f.keyspace == "":
	case in.keys == 0:
		for _, keyspace := range []string{plainKeyspace, f.keyspace} {
			u.prepare("/v1/kv/"+keyspace+"/"+j.Key, func(path string) { u.request("PUT", path, j.value) })
		}
	default:
		stored := job{fmt.Sprint("keys-", in.keys), "k", in.keys, j.value, j.file}
		u.prepare(stored.Keyspace, func(keyspace string) {
			u.request("PUT", "/v1/keyspaces/"+keyspace, []byte("{}"))
			u.batch(keyspace, stored.puts())
			u.run(stored, "backup", "$file.backup", "--keyspace", keyspace)
		})
		if f.keyspace == "keys" {
			j = stored
			break
		}
		u.prepare(j.path(), func(path string) { // a version for each key
			u.request("PUT", path, j.value)
			line := fmt.Sprintf(`{"op":"update","key":%q,"value_base64":%q}`+"\n", j.Key, base64.StdEncoding.EncodeToString([]byte(increment)))
			u.batch(f.keyspace, []byte(strings.Repeat(line, in.keys-1)))
		})
	}
	jobs := slices.Repeat([]job{j}, max(1, min(80, 1_200_000/in.bytes, 300/max(1, in.keys))))
	for i := range jobs {
		if f.keyspace == "" {
			jobs[i].Key = u.newName() + "-"
		}
	}
	u.prepareFiles(f, j)
	return jobs
}

// prepare calls create once for each name.
func (u *user) prepare(name string, create func(name string)) {
	if !u.prepared[name] {
		u.prepared[name] = true
		create(name)
	}
}

// prepareFiles writes the files that a command reads. An import also gets the CSV file for its least.
func (u *user) prepareFiles(f feature, j job) {
	for extension, content := range map[string]func() []byte{
		".patch": func() []byte { return patchOf(j.value) }, ".ndjson": j.puts, ".csv": j.csv, ".tsv": j.mysqlBatch, ".out": j.mysqlOutfile,
	} {
		isRead := func(arg string) bool {
			return strings.HasSuffix(arg, "$file"+extension) || (extension == ".csv" && arg == "--dry-run")
		}
		if slices.ContainsFunc(f.command, isRead) {
			u.prepare(j.file+extension, func(path string) { assert.OK(u.t, os.WriteFile(path, content(), 0o600)) })
		}
	}
}

// table returns a header, and a row for each key. The cities take turns, with a number in place of #.
func (j job) table(header, format string, cities ...string) []byte {
	rows := []byte(header)
	for i := range j.Keys {
		city := strings.Replace(cities[i%len(cities)], "#", fmt.Sprint(i%311), 1)
		rows = fmt.Appendf(rows, format+"\n", i, i*2654435761, i%900, i%97, city)
	}
	return rows
}

func (j job) csv() []byte {
	return j.table("id,name,price,city\n", `c%d,"Lee, %x",%d.%02d,%s`, "Town #")
}

// mysqlBatch returns a table as "mysql -e" prints it.
func (j job) mysqlBatch() []byte {
	cities := []string{"Town #", "Köln #", "NULL", `The "Old" Town #`, `Town #\nNorth`}
	return j.table("id\tname\tprice\tcity\n", "c%d\tLee, %x\t%d.%02d\t%s", cities...)
}

// mysqlOutfile returns a table as SELECT INTO OUTFILE writes it with commas and quotes.
func (j job) mysqlOutfile() []byte {
	cities := []string{`"Town #"`, `"Köln #"`, `\N`, `"The \"Old\" Town #"`, "\"Town #\\\nNorth\""}
	return j.table("", `"c%d","Lee, %x",%d.%02d,%s`, cities...)
}

// calls returns a turn, which reports the CPU seconds of one job, or nil if the interface lacks the feature.
func (u *user) calls(f feature, in input, call func(*user, job)) func() float64 {
	if call == nil {
		return nil
	}
	return func() float64 {
		jobs := u.jobs(f, in)
		u.untimed = 0
		total := u.seconds(func() {
			for _, j := range jobs {
				call(u, j)
			}
		})
		return (total - u.untimed) / float64(len(jobs))
	}
}

func (u *user) driverCalls(f feature, in input, driver func(turn any), hasFeature bool) func() float64 {
	if !hasFeature {
		return nil
	}
	return func() float64 {
		jobs := u.jobs(f, in)
		turn := map[string]any{"Feature": f.name, "File": jobs[0].file + ".json", "Jobs": jobs}
		return u.seconds(func() { driver(turn) }) / float64(len(jobs))
	}
}

func (u *user) commandCalls(f feature, in input) func() float64 {
	if f.command == nil {
		return nil
	}
	return func() float64 {
		j, keyspace := u.jobs(f, in)[0], u.newName()
		args := slices.Clone(f.command)
		if i := slices.Index(args, "$new"); i >= 0 {
			args[i] = keyspace
			u.request("PUT", "/v1/keyspaces/"+keyspace, []byte("{}"))
			defer u.request("DELETE", "/v1/keyspaces/"+keyspace, nil)
		}
		if i := slices.Index(args, "$merging"); i >= 0 {
			args[i] = keyspace
			u.createMerging(keyspace, j)
			defer u.request("DELETE", "/v1/keyspaces/"+keyspace, nil)
		}
		return u.seconds(func() { u.run(j, args...) })
	}
}

func (u *user) createMerging(keyspace string, j job) {
	u.run(j, "resolver", "upload", keyspace, "rules.yaml", "--create")
	u.batch(keyspace, j.puts())
	for i := range j.Keys / 10 {
		u.createTwice(job{Keyspace: keyspace, Key: fmt.Sprint("twice", i), value: j.value})
	}
	u.awaitIdle(time.Second) // the nodes check the resolver in the background
}

// run runs a command, in whose arguments $keyspace, $key and $file are those of j. A watch ends after j.Keys lines.
func (u *user) run(j job, args ...string) {
	variables := strings.NewReplacer("$keyspace", j.Keyspace, "$key", j.Key, "$file", j.file)
	cmd := exec.CommandContext(u.t.Context(), u.Binary)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, variables.Replace(arg))
	}
	var messages bytes.Buffer
	cmd.Dir, cmd.Stderr, cmd.Env = u.Dir, &messages, append(os.Environ(), "DYNAMO_ENDPOINT="+u.Nodes[0].URL(), "GOGC=")
	out, err := cmd.StdoutPipe()
	assert.OK(u.t, cmp.Or(err, cmd.Start()))
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for n := 1; lines.Scan(); n++ {
		if args[0] == "watch" && n == j.Keys {
			assert.OK(u.t, cmd.Process.Signal(os.Interrupt))
		}
	}
	if err := cmd.Wait(); err != nil {
		u.t.Fatalf("%s: %v\n%s", cmd, err, &messages)
	}
}

// startDriver starts a client that answers each line of JSON with an empty one.
func (u *user) startDriver(interpreter, script string) func(turn any) {
	cmd := exec.CommandContext(u.t.Context(), interpreter, script, u.Nodes[0].URL())
	cmd.Stderr, cmd.Env = os.Stderr, append(os.Environ(), "PYTHONPATH=../../client/python")
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	assert.OK(u.t, cmp.Or(inErr, outErr, cmd.Start()))
	u.t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
	u.drivers = append(u.drivers, cmd.Process.Pid)
	return func(turn any) {
		assert.OK(u.t, json.NewEncoder(in).Encode(turn))
		u.check(out.Read(make([]byte, 1)))
	}
}
