package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"dynamo/client"
	"dynamo/internal/subprocess"
	"dynamo/node/config"
)

const (
	// stopTimeout is how long the nodes may take to stop before they are killed.
	stopTimeout = 4 * time.Second
	// logTail is the number of log bytes to print if a node fails to start.
	logTail = 1500
)

// errExited stops the wait for a node whose process has exited.
var errExited = errors.New("the process has exited")

// localCluster is a cluster of child processes with a temporary data directory.
type localCluster struct {
	nodes   []node
	cluster *config.Cluster
	dir     string

	// binary and file are the paths of dynamo and of the rewritten cluster file.
	binary, file string
	processes    map[string]*subprocess.Process // by node ID
}

// launch starts the nodes of a cluster file with empty data directories and waits until they are
// ready. The caller must stop the result, even after an error.
func launch(ctx context.Context, binary, configFile string) (*localCluster, error) {
	l := &localCluster{processes: map[string]*subprocess.Process{}}
	text, err := os.ReadFile(configFile)
	if err != nil {
		return l, err
	}
	c, err := config.Parse(text, config.Options{File: configFile, Lookup: os.LookupEnv})
	if err != nil {
		return l, err
	}
	if len(c.Nodes) < 3 {
		return l, fmt.Errorf("%s has %d nodes, the demo needs three", configFile, len(c.Nodes))
	}
	if err := checkPorts(c); err != nil {
		return l, err
	}
	if l.dir, err = os.MkdirTemp("", "dynamo-demo-"); err != nil {
		return l, err
	}
	rewritten, c, err := rewriteConfig(string(text), configFile, l.dir, c)
	if err != nil {
		return l, err
	}
	l.cluster = c
	l.file = filepath.Join(l.dir, filepath.Base(configFile))
	if err := os.WriteFile(l.file, []byte(rewritten), 0o600); err != nil { // it may contain tokens
		return l, err
	}
	// A bare name would be looked up in $PATH.
	if l.binary, err = filepath.Abs(binary); err != nil {
		return l, err
	}
	for _, n := range c.Nodes {
		if err := l.start(n.ID); err != nil {
			return l, err
		}
	}
	return l, l.awaitReady(ctx)
}

// start starts a node without waiting until it is ready.
func (l *localCluster) start(id string) error {
	cmd := exec.Command(l.binary, "serve", "-f", l.file, "--node", id, "--fault-injection")
	subprocess.Isolate(cmd)
	p, err := subprocess.Start(cmd, filepath.Join(l.dir, id+".log"))
	if err != nil {
		return fmt.Errorf("start node %s: %w", id, err)
	}
	l.processes[id] = p
	return nil
}

// crash kills all nodes at once, and starts them again without waiting until they are ready.
func (l *localCluster) crash() error {
	for _, p := range l.processes {
		_ = p.Signal(syscall.SIGKILL) // it may have exited already
	}
	for _, n := range l.nodes {
		l.processes[n.name].Kill() // waits for the exit
		if err := l.start(n.name); err != nil {
			return err
		}
	}
	return nil
}

func (l *localCluster) awaitReady(ctx context.Context) error {
	token, err := adminToken(l.cluster)
	if err != nil {
		return err
	}
	var names, endpoints []string
	for _, n := range l.cluster.Nodes {
		names, endpoints = append(names, n.ID), append(endpoints, "http://"+n.HTTP)
	}
	if l.nodes, err = connect(names, endpoints, token); err != nil {
		return err
	}
	for _, n := range l.nodes {
		p := l.processes[n.name]
		err := poll(ctx, func(ctx context.Context) error {
			if !p.Running() {
				return errExited
			}
			_, err := n.c.Do(ctx, client.Request{Method: "GET", Path: "/readyz"})
			return err
		})
		if err != nil {
			return fmt.Errorf("node %s did not become ready: %w; the end of its log:\n%s", n.name, err, strings.TrimSpace(p.Tail(logTail)))
		}
	}
	return nil
}

// stop stops all nodes and removes their data. It is safe after a failed launch.
func (l *localCluster) stop() error {
	for _, p := range l.processes {
		_ = p.Signal(syscall.SIGTERM) // it may have exited already
	}
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	for _, p := range l.processes {
		_ = p.Wait(ctx) // killing a slow node is harmless, since its data is removed
	}
	if l.dir == "" {
		return nil
	}
	return os.RemoveAll(l.dir)
}
