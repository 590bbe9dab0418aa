package examples

import (
	"context"
	"log"
	"log/slog"
	"net/http"
	"time"

	"dynamo/client"
	"dynamo/internal/testenv"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/sim"
)

// connect starts a node in memory for one example. It returns a client, and a function that stops the node.
func connect() (c *client.Client, stop func()) {
	file := sim.Config(1, 16)
	file.Limits.RequestTimeout, file.Limits.ResolverTimeout = file.Limits.MaxTimeout, time.Minute // for busy machines
	cluster := sim.New(sim.Options{
		Config: file, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Builtins: plugins.Module, LawRounds: 1,
		ModuleCache: testenv.ModuleCache(),
	})
	if err := cluster.StartAll(context.Background()); err != nil {
		log.Fatal(err)
	}
	c, err := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: cluster}})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.CreateKeyspace(context.Background(), "notes", schema.KeyspaceChange{}); err != nil {
		log.Fatal(err)
	}
	return c, func() {
		// Close would also wait for the timers of the HTTP server, which takes 11 s of real time.
		if err := cluster.Stop(context.Background(), "n1"); err != nil {
			log.Fatal(err)
		}
	}
}
