package shop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"dynamo/client"
	"dynamo/node/schema"
)

// CompileTimeout bounds a wait for nodes that compile a resolver, which takes minutes on a crowded machine.
const CompileTimeout = 10 * time.Minute

// ReadResolver reads a script or a module, as the file's extension says.
func ReadResolver(file string) (client.Upload, error) {
	content, err := os.ReadFile(file)
	if extension := filepath.Ext(file); extension == ".js" || extension == ".mjs" {
		return client.Upload{Script: content}, err
	}
	return client.Upload{Module: content}, err
}

// UploadResolver activates a resolver. It can take longer than CallTimeout, because the nodes compile and check it.
func (n Node) UploadResolver(ctx context.Context, keyspace string, upload client.Upload) (schema.ResolverUpload, error) {
	up, err := n.Client.UploadResolver(ctx, keyspace, upload)
	for IsCode(err, "not_ready") && ctx.Err() == nil {
		time.Sleep(PollInterval)
		up, err = n.Client.UploadResolver(ctx, keyspace, upload)
	}
	if err != nil {
		return up, fmt.Errorf("upload the resolver via %s: %w", n.Name, err)
	}
	return up, nil
}

// ActiveResolver returns the SHA-256 of the keyspace's active resolver on this node, or "".
func (n Node) ActiveResolver(ctx context.Context, keyspace string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var status struct {
		Active *struct {
			SHA256 string `json:"sha256"`
		} `json:"active"`
	}
	err := n.Client.JSON(ctx, client.Request{Method: "GET", Path: client.Path("keyspaces", keyspace, "resolver")}, &status)
	if err != nil || status.Active == nil {
		return "", err
	}
	return status.Active.SHA256, nil
}

// AwaitResolver waits until the resolver is active on every node.
func AwaitResolver(ctx context.Context, nodes []Node, keyspace, sha256 string) error {
	for _, n := range nodes {
		err := Poll(ctx, func(ctx context.Context) error {
			switch active, err := n.ActiveResolver(ctx, keyspace); {
			case IsCode(err, "keyspace_unknown"):
				return fmt.Errorf("%w: it does not know keyspace %s", ErrNotYet, keyspace)
			case err != nil:
				return err
			case active != sha256:
				return fmt.Errorf("%w: its resolver of keyspace %s is %.12q, want %.12q", ErrNotYet, keyspace, active, sha256)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("wait for the resolver at %s: %w", n.Name, err)
		}
	}
	return nil
}
