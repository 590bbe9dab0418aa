package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/resolverfile"
	"dynamo/node/config"
	"dynamo/node/problem"
)

func newKeyspaceApply() *cobra.Command {
	var r remote
	var file string
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Create or update the keyspaces of a cluster file",
		Long: `Gives each keyspace that the file lists its options and its resolver from the file. Options
that the file omits get their defaults. Other keyspaces are not changed, and none is deleted.

  dynamo keyspace apply -f cluster.yaml`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(c *cobra.Command, _ []string) error {
			if file == "" {
				return usageError{errors.New("apply needs -f FILE")}
			}
			cfg, err := config.Load(file, os.LookupEnv)
			if err != nil {
				return err
			}
			cl, err := r.client()
			if err != nil {
				return err
			}
			applied := []string{}
			for _, k := range cfg.Keyspaces {
				if err := applyKeyspace(c.Context(), cl, k); err != nil {
					return fmt.Errorf("keyspace %s: %w", k.Name, err)
				}
				applied = append(applied, k.Name)
				if r.output != outputJSON {
					fmt.Fprintf(c.OutOrStdout(), "keyspace %s matches the file\n", k.Name)
				}
			}
			if r.output == outputJSON {
				return printJSON(c, map[string][]string{"keyspaces": applied})
			}
			return nil
		},
	}
	r.register(c)
	c.Flags().StringVarP(&file, "file", "f", "", "cluster file that lists the keyspaces")
	return c
}

func applyKeyspace(ctx context.Context, cl *client.Client, k config.Keyspace) error {
	upload, err := resolverUpload(k) // first, so that a missing file changes nothing
	if err != nil {
		return err
	}
	change := keyspaceChange(k)
	// Nodes of release 0.4 reject the options strict and max_bytes, so send them only if they make a difference.
	current, err := cl.Keyspace(ctx, k.Name)
	if err != nil && !hasCode(err, problem.KeyspaceUnknown) {
		return err
	}
	if !k.Strict && !current.Strict {
		delete(change, "strict")
	}
	if k.MaxBytes == 0 && current.MaxBytes == 0 {
		delete(change, "max_bytes")
	}
	body, err := json.Marshal(change)
	if err != nil {
		return err
	}
	_, err = cl.Do(ctx, client.Request{Method: http.MethodPut, Path: client.Path("keyspaces", k.Name), Body: body})
	if err == nil && k.Resolver != "" {
		_, err = cl.UploadResolver(ctx, k.Name, upload)
	}
	return err
}

// keyspaceChange returns the change that gives a keyspace the options of k.
func keyspaceChange(k config.Keyspace) map[string]any {
	change := map[string]any{}
	for _, o := range config.KeyspaceOptions() {
		if !o.Automatic(k) {
			change[o.Name] = optionJSON(o, k)
		}
	}
	if k.Resolver != "" { // the upload sets the policy
		delete(change, "conflict")
	}
	return change
}

// resolverUpload returns the resolver of k, if it has one.
func resolverUpload(k config.Keyspace) (client.Upload, error) {
	if name, builtin := strings.CutPrefix(k.Resolver, config.BuiltinPrefix); builtin || k.Resolver == "" {
		return client.Upload{Builtin: name}, nil
	}
	return resolverfile.ReadUpload(k.Resolver, "", "")
}
