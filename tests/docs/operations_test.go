package docs

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

const (
	deploymentPage = "docs/deployment.md"
	operationsPage = "docs/operations.md"
)

// TestDeploymentAndOperations sets up the cluster of Deployment on loopback, and takes it through Operations.
// It fails if either page has a command that it has neither run nor named as skipped.
func TestDeploymentAndOperations(t *testing.T) {
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	binary := builder.Binary(t)
	skipWithoutPrograms(t, deploymentPage)
	skipWithoutPrograms(t, operationsPage)
	s := newSite(t, binary)
	for _, step := range []func(){
		s.deploy, s.checkHealth, s.raiseTimeLimits, s.replaceDisks, s.raiseReplicas, s.addAndRemoveNode, s.cancelJoin, s.replaceNode,
	} {
		step()
		s.checkKeys()
	}
	for _, e := range slices.Concat(blockCommands(s.text), proseCommands(s.text)) {
		if !s.done[e.command] {
			t.Errorf("the test does not run %s", e.command)
		}
	}
}

func (s *site) deploy() {
	s.followSection("Install", "")
	s.save("cluster.yaml", s.localFile(s.yaml("Write the cluster file"))+"limits: {request_timeout: 30s, resolver_timeout: 30s}\n") // for a busy machine
	s.followSection("Create the credentials", "")
	s.install("n1", "n2", "n3")
	s.followSection("Check the cluster", "")
	s.followSection("Pin the cluster", "")
	s.restartAll()
	s.followSection("Connect an application", "")
	s.do(`seq 200 | sed 's/.*/{"id":"key&"}/' > keys.ndjson && dynamo import memos keys.ndjson --key id`)
}

// checkKeys checks that all replicas still have what deploy has stored.
func (s *site) checkKeys() {
	s.do("dynamo health --synced --retry-for 2m")
	s.do("dynamo kv get memos hello --r all", "world")
	s.do("test $(dynamo kv list memos | wc -l) = 201")
}

func (s *site) checkHealth() {
	s.followSection("Before you stop a node", "")
	s.prose("dynamo health")
	s.prose("dynamo cluster ring KEYSPACE KEY", "KEYSPACE KEY", "memos hello")
	s.prose("dynamo cluster status")
	s.do("dynamo cluster status | grep RELEASE")
	probes := regexp.MustCompile("`(/(?:healthz|readyz)[^`]*)`").FindAllStringSubmatch(s.text, -1)
	if len(probes) < 6 {
		s.t.Errorf("found %d health checks, want at least 6", len(probes))
	}
	for _, probe := range probes {
		s.do("curl -fsS --retry 9 --cacert certs/ca.pem 'https://192.0.2.1:7101" + probe[1] + "'")
	}
}

func (s *site) raiseTimeLimits() {
	for _, setting := range regexp.MustCompile("`(\\w+: \\d+h)`").FindAllStringSubmatch(s.section("Changing the time limits"), -1) {
		s.editFile(`limits: \{`, "${0}"+setting[1]+", ")
	}
	s.do("grep context_lifetime cluster.yaml | grep settle_after")
	s.restartAll()
}

func (s *site) replaceDisks() {
	s.followSection("Replace a failed disk", "n3")

	assert.OK(s.t, os.MkdirAll(s.path("n1", "/mnt/new"), 0o700))
	s.followSection("Move a data directory", "n1")
	assert.OK(s.t, os.RemoveAll(s.path("n1", "/var/lib/dynamo")))
	assert.OK(s.t, os.Rename(s.path("n1", "/mnt/new/dynamo"), s.path("n1", "/var/lib/dynamo")))
	s.control("start", "n1")
}

func (s *site) raiseReplicas() {
	s.do("dynamo keyspace create settings --n 1 && dynamo kv put settings theme dark")
	s.followSection("Change the number of replicas (N)", "")
	s.eventually("dynamo kv get settings theme --r 3")
}

func (s *site) addAndRemoveNode() {
	s.addNode("n4", "a")
	s.install("n4")
	s.followSection("Add a node", "")
	s.followSection("Remove a node (decommission)", "")
	s.stopNode("n4")
	s.checkKeys()

	// The same node joins again, and is then lost.
	s.startEmpty("n4")
	s.followSection("Add a node", "")
	s.loseNode("n4")
	s.prose("dynamo cluster remove n4 --wait", "--wait", "--wait --yes")
	s.do("dynamo cluster transfers", "no transfers in progress")
}

func (s *site) cancelJoin() {
	s.stopNode("n2")
	s.awaitStatus("node n2 is down")
	s.startEmpty("n4")
	s.do("dynamo cluster join n4 -f cluster.yaml --yes")
	s.awaitStatus("n4 .* joining *true")
	s.followSection("Data transfer (rebalancing)", "")
	s.prose("dynamo cluster cancel n4", "n4", "n4 --yes")
	s.control("start", "n2")
	s.eventually("dynamo cluster transfers | grep 'no transfers'")
	s.stopNode("n4")
	s.editFile(`.*id: n4.*\n`, "")
}

func (s *site) replaceNode() {
	s.loseNode("n3")
	s.editFile(`.*id: n3.*\n`, "")
	s.addNode("n5", "c")
	s.install("n1", "n2", "n5")
	s.followSection("Replace a node", "")
	s.runOn("", example{command: "export DYNAMO_ENDPOINT=https://192.0.2.1:7101,https://192.0.2.2:7101,https://192.0.2.5:7101"})
}

// addNode takes steps 1 and 2 of "Replace a node".
func (s *site) addNode(id, zone string) {
	line := strings.NewReplacer("n5", id, "192.0.2.5", "192.0.2."+id[1:], "zone: c", "zone: "+zone).Replace(s.yaml("Replace a node"))
	s.editFile(`nodes:\n`, "${0}"+s.localFile(line))
	s.prose("dynamo certs -f cluster.yaml certs --node n5", "n5", id)
}

// install copies the files to the machines of nodes, and starts the nodes that do not run.
func (s *site) install(ids ...string) {
	for _, id := range ids {
		assert.OK(s.t, os.MkdirAll(s.path(id, "/etc/dynamo"), 0o700))
		for _, e := range blockCommands(s.section("Start the nodes")) {
			s.done[e.command] = true
			e.command = strings.ReplaceAll(e.command, "n1", id)
			s.runOn(id, e)
		}
	}
}

func (s *site) startEmpty(id string) {
	assert.OK(s.t, os.RemoveAll(s.path(id, "/var/lib/dynamo")))
	s.startNode(id)
}

func (s *site) restartAll() {
	s.install("n1", "n2", "n3")
	s.followSection("Rolling restart", "")
}
