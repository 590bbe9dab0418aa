// Package node runs a node of a cluster inside a Go program. Call [Open] with [Options], wait for
// [Node.Ready], and use the node through its HTTP API, for example with package [dynamo/client].
package node

import (
	"context"
	"log/slog"

	"dynamo/node/assembly"
	"dynamo/node/config"
)

// ErrRestart is passed to [Options.Fatal] when an administrator runs "dynamo cluster join" for a
// node that the cluster had refused because of its database. The caller must close the node and
// open it again. The node then moves the old database aside and starts with an empty one.
var ErrRestart = assembly.ErrRestart

// Options describe one node. Cluster, ID and Logger are required.
type Options struct {
	// Cluster is the cluster file, from [config.Load].
	Cluster *config.Cluster
	// ID is this node's id in the cluster file.
	ID     string
	Logger *slog.Logger
	// Fatal is called once after an unrecoverable error, such as a failed fsync. The caller must
	// close the node, and then exit or, after [ErrRestart], open the node again.
	Fatal func(error)
	// Builtins looks up a built-in resolver module by name. Use [dynamo/plugins.Module].
	Builtins func(name string) ([]byte, bool)
	// JavaScript returns the JavaScript engine module. Use [dynamo/plugins/js.Engine]. If it is nil,
	// scripts are not supported.
	JavaScript func() ([]byte, error)
	// CompileCommand is the command line of a program that calls [dynamo/resolver.TrialMain]. New
	// modules are first compiled there, under resource limits. If it is empty, they are only compiled
	// in-process.
	CompileCommand []string
}

func (o Options) forAssembly() assembly.Options {
	return assembly.Options{
		Cluster: o.Cluster, ID: o.ID, Logger: o.Logger, Fatal: o.Fatal,
		Builtins: o.Builtins, JavaScript: o.JavaScript, CompileCommand: o.CompileCommand,
	}
}

// Node is a running node. The caller must close it.
type Node struct{ assembled *assembly.Node }

// Open starts a node. It returns once the node serves HTTP; use [Node.Ready] to wait until it can
// coordinate requests.
func Open(ctx context.Context, o Options) (*Node, error) {
	n, err := assembly.Open(ctx, o.forAssembly())
	if err != nil {
		return nil, err
	}
	return &Node{assembled: n}, nil
}

// Ready is closed once the node has joined its ring and can coordinate requests.
func (n *Node) Ready() <-chan struct{} { return n.assembled.Ready() }

// Close stops the node gracefully. It must be called only once.
func (n *Node) Close(ctx context.Context) error { return n.assembled.Close(ctx) }
