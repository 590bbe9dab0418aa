package cost

import (
	"fmt"
	"os/exec"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// startNodes returns the endpoints of three nodes, whose keyspace "plain" has the policy lww.
func startNodes(b *testing.B) (endpoints []string) {
	var builder testcluster.Builder
	b.Cleanup(builder.Remove)
	c := testcluster.New(b, testcluster.Config{
		Binary: builder.Binary(b), Nodes: testcluster.Nodes(b, 3),
		YAML: "keyspaces: [{name: plain, conflict: lww}]\n",
	})
	c.Start()
	c.WaitReady()
	for _, id := range c.IDs() {
		endpoints = append(endpoints, c.Node(id).URL())
	}
	return endpoints
}

// comparison measures a client, and the simple way of doing the same job.
type comparison func(b *testing.B) (withClient, simple float64)

// program returns the comparison of a program in testdata, which prints the two figures.
// The TypeScript client must be built: run "make js-client".
func program(name string, args ...string) comparison {
	return func(b *testing.B) (withClient, simple float64) {
		if _, err := exec.LookPath(name); err != nil {
			b.Skip(err)
		}
		cmd := exec.CommandContext(b.Context(), name, args...)
		cmd.Env, cmd.Stderr = append(cmd.Environ(), "PYTHONPATH=../../../client/python"), b.Output()
		out, err := cmd.Output()
		assert.OK(b, err)
		_, err = fmt.Sscan(string(out), &withClient, &simple)
		assert.OK(b, err)
		return withClient, simple
	}
}

// report runs the comparison, and reports the means of its figures, and their ratio.
func (measure comparison) report(b *testing.B, clientUnit, simpleUnit string) {
	var clientSum, simpleSum float64
	for b.Loop() {
		withClient, simple := measure(b)
		clientSum, simpleSum = clientSum+withClient, simpleSum+simple
	}
	b.ReportMetric(0, "ns/op") // it would be the sum of both
	b.ReportMetric(clientSum/float64(b.N), clientUnit)
	b.ReportMetric(simpleSum/float64(b.N), simpleUnit)
	b.ReportMetric(clientSum/simpleSum, "ratio")
}
