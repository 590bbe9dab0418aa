// Package webapp starts the cluster and the login of an example, and serves the files of its page.
package webapp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"dynamo/internal/subprocess"
	"dynamo/node/config"
)

// exampleIssuer is the name of the issuer for which the example login is started.
const exampleIssuer = "example-login"

// Main runs the example in dir, which has cluster.yaml and the directory web. The working directory
// must be the root of the repository.
func Main(dir string) { runWithFlags(dir, run) }

func runWithFlags(dir string, run func(dir, binary, file string) error) {
	binary := flag.String("dynamo", "bin/dynamo", "the dynamo binary; empty if the cluster is already running")
	file := flag.String("config", dir+"/cluster.yaml", "the cluster file")
	flag.Parse()
	if err := run(dir, *binary, *file); err != nil {
		log.Fatal(err)
	}
}

func run(dir, binary, file string) error {
	for _, variable := range []string{"EXAMPLE_SECRET", "EXAMPLE_ADMIN_TOKEN"} { // of the cluster files
		value := cmp.Or(os.Getenv(variable), rand.Text()+rand.Text())
		if err := os.Setenv(variable, value); err != nil {
			return err
		}
	}
	cluster, err := config.Load(file, os.LookupEnv)
	if err != nil {
		return err
	}
	if len(cluster.CORSOrigins) == 0 {
		return fmt.Errorf("%s: cors_origins must have the address of the page", file)
	}
	origin := cluster.CORSOrigins[0]
	listener, err := net.Listen("tcp", strings.TrimPrefix(origin, "http://"))
	if err != nil {
		return err
	}
	fmt.Printf("Open %s in two windows.\n\n", origin)

	return runWithCluster(binary, file, func(ctx context.Context, group *errgroup.Group) {
		server := &http.Server{Handler: pageHandler(dir, cluster, origin), ReadHeaderTimeout: time.Minute}
		context.AfterFunc(ctx, func() { _ = server.Close() })
		group.Go(func() error { return server.Serve(listener) })
		for _, issuer := range cluster.Issuers {
			if issuer.Name != exampleIssuer {
				continue
			}
			group.Go(func() error {
				return runChild(ctx, "node", "examples/internal/login/main.mjs", issuer.Issuer, issuer.Audience, origin)
			})
		}
	})
}

// runWithCluster runs the cluster, and the parts that start adds to the group, until a signal arrives.
func runWithCluster(binary, file string, start func(context.Context, *errgroup.Group)) error {
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	// When one part ends, the others are stopped.
	group, ctx := errgroup.WithContext(interrupted)
	start(ctx, group)
	if binary != "" {
		group.Go(func() error { return runChild(ctx, binary, "up", "-f", file) })
	}
	err := group.Wait()
	if interrupted.Err() != nil || errors.Is(err, errExited) {
		return nil
	}
	return err
}

// errExited means that a child process has ended with status 0.
var errExited = errors.New("the process has exited")

// runChild runs a program until it exits or ctx ends. It always returns an error.
func runChild(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	// Give the child its own process group. Otherwise Ctrl-C would reach it twice, from the terminal
	// and from Cancel, and it would skip its graceful shutdown.
	subprocess.Isolate(cmd)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", program, args[0], err)
	}
	return errExited
}

// pageConfig is the file config.json, which tells the page about the cluster.
type pageConfig struct {
	Endpoints []string `json:"endpoints"`
	Keyspaces []string `json:"keyspaces"`
	// Issuer is the URL of the login, or empty if the cluster has none.
	Issuer string `json:"issuer,omitempty"`
}

func newPageConfig(cluster *config.Cluster) pageConfig {
	var page pageConfig
	for _, n := range cluster.Nodes {
		page.Endpoints = append(page.Endpoints, "http://"+n.HTTP)
	}
	for _, k := range cluster.Keyspaces {
		page.Keyspaces = append(page.Keyspaces, k.Name)
	}
	if len(cluster.Issuers) > 0 {
		page.Issuer = cluster.Issuers[0].Issuer
	}
	return page
}

// pageHandler serves static files only. The page sends all its requests to the nodes and to the login.
func pageHandler(dir string, cluster *config.Cluster, origin string) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(dir+"/web")))
	for _, bundled := range []string{"/bundle.js", "/style.css"} {
		mux.HandleFunc(bundled, func(w http.ResponseWriter, r *http.Request) {
			http.ServeFile(w, r, "examples/dist/"+path.Base(dir)+path.Ext(bundled))
		})
	}
	mux.HandleFunc("/offline.js", func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, "examples/internal/web/offline.js")
	})
	mux.HandleFunc("/config.json", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(newPageConfig(cluster)) // fails only if the browser has disconnected
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if "http://"+r.Host != origin { // such as localhost, which the nodes would reject
			http.Redirect(w, r, origin, http.StatusFound)
			return
		}
		w.Header().Set("Cache-Control", "no-cache") // so that a reload shows a new build
		mux.ServeHTTP(w, r)
	})
}
