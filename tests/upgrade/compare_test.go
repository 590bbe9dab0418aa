package upgrade_test

import (
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

var (
	firstSeed = flag.Uint64("compare.first", 0, "first seed of TestSameAnswers")
	seedCount = flag.Uint64("compare.seeds", 8, "number of its seeds")
)

// TestSameAnswers sends the same requests to a cluster of the previous release and to one of this release. Each
// difference needs an entry in changes_test.go, which quotes the changelog.
func TestSameAnswers(t *testing.T) {
	previous, current := previousBinary(t), builder.Binary(t)
	policies := []policy{{"rules", "compared.yaml"}, {keyspace: "lww"}, {keyspace: "siblings"}}
	if canBuildEngine() {
		policies = append(policies, policy{"script", "compared.js"})
	} else {
		t.Log(`SKIPPED: scripts are NOT tested, because the JavaScript engine is missing: run "make js"`)
	}
	c := comparison{t: t, sides: [2]*side{startSide(t, previous, policies), startSide(t, current, policies)}}
	c.each((*side).createKeyspaces)
	c.each((*side).waitUntilEqual)

	var faulty []match
	for _, p := range policies {
		for _, theme := range themes() {
			faulty = append(faulty, c.add(p, theme, true)...)
			if p.hasResolver() {
				c.playAndCountCalls(p, theme)
			} else {
				c.play(healthy, c.add(p, theme, false))
			}
		}
	}
	c.play(healthy, faulty)
	c.each(func(s *side) { s.cut(`"n3"`, "n1", "n2") })
	c.each(func(s *side) { s.cut(`"n1","n2"`, "n3") })
	c.each((*side).waitForSplit)
	c.play(cutOff, faulty)
	c.each(func(s *side) { s.Node("n3").Kill() })
	c.play(down, faulty)
	c.each(func(s *side) { s.cut("", "n1", "n2") })
	c.each(func(s *side) { s.Start("n3") })
	c.each((*side).waitUntilEqual)
	c.play(returned, faulty)

	c.report()
	c.each((*side).wantNoErrorsLogged)
}

// comparison has the cluster of the previous release, and then that of this one.
type comparison struct {
	t       *testing.T
	sides   [2]*side
	matches []match
}

// match has the players of one sequence, in the order of the sides.
type match [2]*player

func (c *comparison) each(f func(*side)) {
	for _, s := range c.sides {
		f(s)
	}
}

// add adds a match for each seed.
func (c *comparison) add(p policy, t theme, hasFaults bool) (added []match) {
	for i := range *seedCount {
		added = append(added, c.newMatch(newSequence(p, t, hasFaults, *firstSeed+i)))
	}
	c.matches = append(c.matches, added...)
	return added
}

func (c *comparison) newMatch(s *sequence) (m match) {
	for i, side := range c.sides {
		m[i] = &player{sequence: s, c: side.cluster, transport: side.transport}
	}
	return m
}

const parallelPlayers = 16

func (c *comparison) play(now phase, matches []match) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, parallelPlayers)
	for _, m := range matches {
		for _, p := range m {
			slots <- struct{}{}
			wg.Go(func() {
				p.play(now)
				<-slots
			})
		}
	}
	wg.Wait()
}

// playAndCountCalls plays the sequences of a theme without faults. This release may call the resolver less often, but more
// often only as far as its changes explain. Checkpoints in the background and cached merges move a count by a few calls, so
// an excess is measured again on new keys, and fails the test if the two releases' ranges stay apart.
func (c *comparison) playAndCountCalls(p policy, t theme) {
	const attempts = 6
	matches := c.add(p, t, false)
	var counts [2][]calls
	for range attempts {
		before := [2]calls{c.sides[0].calls(), c.sides[1].calls()}
		c.play(healthy, matches)
		for i, s := range c.sides {
			counts[i] = append(counts[i], s.calls().plus(-1, before[i]))
		}
		explained := explainedCalls(matches)
		c.t.Logf("%s, %s: the calls for %v were %v, and are %v; %v more are explained", p.keyspace, t.name, purposes(), counts[0], counts[1], explained)
		if !exceeds(counts[1], counts[0], explained) {
			return
		}
		for i, m := range matches {
			again := *m[0].sequence
			again.key += "-again"
			matches[i] = c.newMatch(&again)
		}
	}
	c.t.Errorf("%s, %s: no change explains the further calls of the resolver", p.keyspace, t.name)
}

// purposes leaves out the checks of the merge laws, which nodes make at random.
func purposes() [3]string { return [...]string{"merge", "update", "validate"} }

// calls counts the calls of resolvers for each of the purposes.
type calls [3]int

func (c calls) plus(factor int, other calls) calls {
	for i := range c {
		c[i] += factor * other[i]
	}
	return c
}

// exceeds reports whether, for some purpose, all current counts are above all previous ones by more than is explained.
func exceeds(current, previous []calls, explained calls) bool {
	for i := range explained {
		byPurpose := func(a, b calls) int { return a[i] - b[i] }
		if slices.MinFunc(current, byPurpose)[i] > slices.MaxFunc(previous, byPurpose)[i]+explained[i] {
			return true
		}
	}
	return false
}

// side is the cluster of one release.
type side struct {
	*cluster
	policies  []policy
	transport *http.Transport
}

func startSide(t *testing.T, binary string, policies []policy) *side {
	c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 3), Partitions: 16})
	c.Start()
	s := &side{&cluster{t: t, Cluster: c}, policies, &http.Transport{MaxIdleConnsPerHost: parallelPlayers}}
	t.Cleanup(s.transport.CloseIdleConnections)
	return s
}

func (s *side) createKeyspaces() {
	s.WaitReady()
	for _, p := range s.policies {
		if p.hasResolver() {
			s.uploadWith(s.Binary, releasedResolver{keyspace: p.keyspace, file: p.file})
		} else {
			s.await(201, "n1", "PUT", "/v1/keyspaces/"+p.keyspace, fmt.Sprintf(`{"conflict":%q}`, p.keyspace))
		}
	}
}

func (s *side) calls() (c calls) {
	for _, id := range s.IDs() {
		page, err := s.Client(id).Do(s.t.Context(), client.Request{Method: "GET", Path: "/metrics"})
		assert.OK(s.t, err)
		for i, purpose := range purposes() {
			sum, samples, err := testcluster.SumSamples(string(page.Body), fmt.Sprintf("dynamo_resolver_calls_total{purpose=%q}", purpose))
			if err != nil || samples == 0 {
				s.t.Fatalf("%s does not count the calls for %s: %v", id, purpose, err)
			}
			c[i] += int(sum)
		}
	}
	return c
}

// cut makes nodes drop their traffic with others, a list of JSON strings.
func (s *side) cut(others string, ids ...string) {
	for _, id := range ids {
		s.await(204, id, "PUT", "/v1/debug/cut", `{"nodes":[`+others+`]}`)
	}
}

func (s *side) waitForSplit() {
	s.waitForMembers("n3 and the others have given up on each other", func(info schema.ClusterInfo) bool {
		return !slices.ContainsFunc(info.Members, func(m schema.MemberInfo) bool {
			return m.Reachable != ((m.ID == "n3") == (info.Node == "n3"))
		})
	})
}

// waitUntilEqual waits until all nodes have the same keyspaces, resolvers, storage format and data.
func (s *side) waitUntilEqual() {
	for _, id := range s.IDs() {
		s.await(200, id, "GET", "/readyz?synced=true", "")
		for _, p := range s.policies {
			s.await(200, id, "GET", "/v1/keyspaces/"+p.keyspace, "")
		}
	}
	for _, p := range s.policies {
		if p.hasResolver() {
			s.waitForResolver(p.keyspace)
		}
	}
	s.waitForMembers("the release's format is active", func(info schema.ClusterInfo) bool {
		return info.Format.Active == info.Format.Available && info.Format.Reason == ""
	})
	testcluster.Eventually(s.t, "the replicas are equal", func() error {
		var copies []string
		for _, id := range s.IDs() {
			copies = append(copies, string(s.await(200, id, "GET", "/v1/debug/partitions", "").Body))
		}
		if len(slices.Compact(slices.Clone(copies))) > 1 {
			return fmt.Errorf("they differ:\n%s", strings.Join(copies, ""))
		}
		return nil
	})
}
