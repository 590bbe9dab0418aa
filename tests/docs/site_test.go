package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// site imitates the workstation and the machines of Deployment. The shell is the workstation. A machine is a
// directory and three loopback ports, and the test takes the place of its systemd.
type site struct {
	*shell
	// text is both pages, with the code blocks of lists moved to the margin.
	text      string
	machines  string
	addresses map[string]string
	nodes     map[string]*testcluster.Process
	// done has the commands, as the pages print them, that have been run or skipped.
	done map[string]bool
}

func newSite(t *testing.T, binary string) *site {
	return &site{
		shell:     newReader(t, deploymentPage+" and "+operationsPage, binary, ""),
		text:      strings.ReplaceAll(read(t, deploymentPage)+read(t, operationsPage), "\n   ", "\n"),
		machines:  t.TempDir(),
		addresses: make(map[string]string),
		nodes:     make(map[string]*testcluster.Process),
		done:      make(map[string]bool),
	}
}

// blockCommands returns the commands of a text's transcripts and shell scripts.
func blockCommands(text string) []example {
	return parseExamples(codeBlock.ReplaceAllStringFunc(text, func(block string) string {
		script, isScript := strings.CutPrefix(strings.TrimSuffix(block, "\n```"), "```sh")
		if !isScript {
			return block
		}
		return "```sh" + strings.ReplaceAll(script, "\n", "\n$ ") + "\n```"
	}))
}

// proseCommands returns the commands of dynamo that a text names outside its code blocks.
func proseCommands(text string) (commands []example) {
	for _, m := range regexp.MustCompile("`(dynamo [^`]+)`").FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		commands = append(commands, example{command: m[1]})
	}
	return commands
}

// section returns the text between a heading and the next one of the second or third level.
func (s *site) section(title string) string {
	s.t.Helper()
	_, rest, found := strings.Cut(s.text, "## "+title+"\n")
	if !found {
		s.t.Fatalf("%s have no section %q", s.page, title)
	}
	section, _, _ := strings.Cut(rest, "\n##")
	return section
}

// yaml returns the first block of YAML in a section.
func (s *site) yaml(title string) string {
	s.t.Helper()
	_, rest, _ := strings.Cut(s.section(title), "```yaml\n")
	block, _, _ := strings.Cut(rest, "```")
	return block
}

// path returns the place of an absolute path on the machine of a node.
func (s *site) path(id, name string) string { return filepath.Join(s.machines, id) + name }

// onLoopback replaces the addresses of the machines. It fails the test if one remains, so that nothing is sent there.
func (s *site) onLoopback(text string) string {
	s.t.Helper()
	text = regexp.MustCompile(`192\.0\.2\.\d+:\d+`).ReplaceAllStringFunc(text, func(address string) string {
		if s.addresses[address] == "" {
			s.addresses[address] = ports.Free(s.t, 1)[0]
		}
		return s.addresses[address]
	})
	if strings.Contains(text, "192.0.2.") {
		s.t.Fatalf("%s: the test cannot move this to loopback: %s", s.page, text)
	}
	return text
}

// localFile adapts the addresses and data directories in lines of the cluster file.
func (s *site) localFile(lines string) string {
	return regexp.MustCompile(`/var/lib/dynamo/(\w+)`).ReplaceAllString(s.onLoopback(lines), s.path("${1}", "${0}"))
}

// editFile replaces the matches of a pattern in the workstation's cluster file.
func (s *site) editFile(pattern, replacement string) {
	s.t.Helper()
	file, err := os.ReadFile(filepath.Join(s.dir, "cluster.yaml"))
	assert.OK(s.t, err)
	s.save("cluster.yaml", regexp.MustCompile(pattern).ReplaceAllString(string(file), replacement))
}

// followSection runs the code blocks of a section. Their absolute paths are on the machine of the node id.
func (s *site) followSection(title, id string) {
	s.t.Helper()
	for _, e := range blockCommands(s.section(title)) {
		s.done[e.command] = true
		s.runOn(id, e)
	}
}

// prose runs a command that a sentence names, after replacing pairs of old and new texts in it.
func (s *site) prose(command string, replacements ...string) {
	s.t.Helper()
	s.do(s.quote(command, replacements...))
}

// quote checks that a sentence names a command, counts it as done, and returns it with the replacements.
func (s *site) quote(command string, replacements ...string) string {
	s.t.Helper()
	if !strings.Contains(s.text, "`"+command+"`") {
		s.t.Fatalf("%s do not name %s", s.page, command)
	}
	s.done[command] = true
	return strings.NewReplacer(replacements...).Replace(command)
}

// do runs a command of the test's own on the workstation.
func (s *site) do(command string, output ...string) {
	s.t.Helper()
	s.run(example{command: s.onLoopback(command), output: output}, 10*time.Minute)
}

// eventually repeats a command until it succeeds.
func (s *site) eventually(command string) {
	s.t.Helper()
	command = s.onLoopback(command)
	testcluster.Eventually(s.t, command, func() error { return s.command(s.ctx, command).Run() })
}

var (
	systemctl     = regexp.MustCompile(`systemctl (enable --now|start|stop|restart) dynamo@(\w+)$`)
	needsRoot     = regexp.MustCompile(`^(make package|sudo apt|sudo chown) `)
	pathOnMachine = regexp.MustCompile(`/etc/dynamo|/var/lib/dynamo|/mnt/new`)
)

// runOn runs a command of the pages, or stands in for it.
func (s *site) runOn(id string, e example) {
	s.t.Helper()
	switch service := systemctl.FindStringSubmatch(e.command); {
	case service != nil:
		s.t.Logf("SKIPPED: %s, which needs systemd; the test controls the process itself", e.command)
		s.control(service[1], service[2])
	case needsRoot.MatchString(e.command):
		s.t.Logf(`SKIPPED: %s, which needs root or serves only a step that does; see "make packages-test"`, e.command)
	case strings.HasPrefix(e.command, "# mount the new disk"):
		assert.OK(s.t, os.RemoveAll(s.path(id, "/var/lib/dynamo")))
	case strings.HasPrefix(e.command, "export "):
		env, err := s.command(s.ctx, s.onLoopback(e.command)+" && env -0").Output()
		assert.OK(s.t, err)
		s.env = strings.Split(strings.TrimSuffix(string(env), "\x00"), "\x00")
	default:
		command := strings.NewReplacer("sudo ", "", " -g dynamo", "").Replace(e.command)
		command = pathOnMachine.ReplaceAllString(command, s.path(id, "${0}"))
		if strings.HasPrefix(command, "rsync ") && s.nodes[id].Running() {
			command += " || test $? = 24" // the node has deleted a file meanwhile
		}
		for i, line := range e.output {
			e.output[i] = s.onLoopback(line)
		}
		s.do(command, e.output...)
	}
}

// control does the work of systemctl. Like the unit, it waits until a member that it starts is ready. The unit's wait
// for a new node just times out.
func (s *site) control(verb, id string) {
	s.t.Helper()
	switch verb {
	case "enable --now":
		s.startNode(id)
	case "stop":
		s.stopNode(id)
	case "restart":
		s.stopNode(id)
		fallthrough
	case "start":
		s.startNode(id)
		s.do("dynamo health --retry-for 2m --endpoint " + nodeURL(id))
	}
}

// startNode starts a node from the files on its machine, unless it runs.
func (s *site) startNode(id string) {
	s.t.Helper()
	if s.nodes[id].Running() {
		return
	}
	cmd := s.command(s.ctx, "exec "+s.quote("dynamo serve -f cluster.yaml --node n1", "n1", id))
	cmd.Dir = s.path(id, "/etc/dynamo")
	s.nodes[id] = testcluster.StartProcess(s.t, cmd)
}

func (s *site) stopNode(id string) {
	s.t.Helper()
	if err := s.nodes[id].Stop(syscall.SIGTERM); err != nil {
		s.t.Fatalf("stop %s: %v", id, err)
	}
}

func (s *site) loseNode(id string) {
	s.t.Helper()
	s.nodes[id].Kill()
	s.awaitStatus("node " + id + " is down")
}

// awaitStatus waits until the status matches a pattern on each running node that the workstation may ask.
func (s *site) awaitStatus(pattern string) {
	s.t.Helper()
	for _, id := range []string{"n1", "n2", "n3"} {
		if s.nodes[id].Running() {
			s.eventually("dynamo cluster status --endpoint " + nodeURL(id) + " | grep '" + pattern + "'")
		}
	}
}

func nodeURL(id string) string { return "https://192.0.2." + id[1:] + ":7101" }
