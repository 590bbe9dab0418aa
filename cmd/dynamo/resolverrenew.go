package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/schema"
)

// oldEngineNotice tells how to renew the engine of a keyspace's active script.
func oldEngineNotice(keyspace string, v schema.ResolverVersion) string {
	command := "dynamo resolver upload " + keyspace + " --renew"
	switch {
	case v.FromFile: // an upload would detach the resolver from the cluster file
		command = "dynamo keyspace apply " + keyspace + " -f FILE"
	case v.Check != nil && v.Check.Outcome == schema.CheckOff:
		command += " --check off"
	}
	return "\nThis script has an old engine. If it compares JSON texts, its merges can lose changes. To renew it:\n  " + command + "\n"
}

// activeScript returns an upload of the script that a keyspace runs.
func (r *remote) activeScript(c *cobra.Command, keyspace, samplesDir string) (client.Upload, error) {
	cl, err := r.client()
	if err != nil {
		return client.Upload{}, err
	}
	source, err := cl.ResolverSource(c.Context(), keyspace, 0)
	if err != nil {
		return client.Upload{}, err
	}
	if source.Kind != schema.KindScript {
		return client.Upload{}, fmt.Errorf("--renew needs a script, but the resolver of %s is %s", keyspace, resolverLabel(source.Kind, source.Name))
	}
	return resolverfile.WithSamples(client.Upload{Script: append([]byte(source.Text), source.Config...), Name: source.Name}, samplesDir)
}
