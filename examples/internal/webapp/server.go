package webapp

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"

	"golang.org/x/sync/errgroup"

	"dynamo/node/config"
)

// MainWithServer is like Main for an example that has its own server, app.mjs, in place of the directory web.
func MainWithServer(dir string) { runWithFlags(dir, runServer) }

func runServer(dir, binary, file string) error {
	cluster, err := config.Load(file, os.LookupEnv)
	if err != nil {
		return err
	}
	err = errors.Join(
		os.Setenv("DYNAMO_ENDPOINT", strings.Join(newPageConfig(cluster).Endpoints, ",")),
		os.Setenv("SESSION_SECRET", cmp.Or(os.Getenv("SESSION_SECRET"), rand.Text())),
	)
	if err != nil {
		return err
	}
	return runWithCluster(binary, file, func(ctx context.Context, group *errgroup.Group) {
		group.Go(func() error { return runChild(ctx, "node", dir+"/app.mjs") })
	})
}
