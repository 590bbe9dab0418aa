// Package webapp starts the cluster of an example and serves the files of its page.
package webapp

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"dynamo/node/config"
)

// Main runs the example in dir, which has cluster.yaml and the directory web. The working directory
// must be the root of the repository.
func Main(dir string) {
	binary := flag.String("dynamo", "bin/dynamo", "the dynamo binary; empty if the cluster is already running")
	file := flag.String("config", dir+"/cluster.yaml", "the cluster file")
	flag.Parse()
	if err := run(dir, *binary, *file); err != nil {
		log.Fatal(err)
	}
}

func run(dir, binary, file string) error {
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
	server := &http.Server{Handler: pageHandler(dir, cluster, origin), ReadHeaderTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // returns at Close
	defer serving.Wait()
	defer server.Close()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	fmt.Printf("Open %s in two windows.\n\n", origin)
	if binary == "" {
		<-ctx.Done()
		return nil
	}
	up := exec.CommandContext(ctx, binary, "up", "-f", file)
	up.Stdout, up.Stderr = os.Stdout, os.Stderr
	// Give the child its own process group. Otherwise Ctrl-C would reach it twice, from the terminal
	// and from Cancel, and it would skip its graceful shutdown.
	up.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	up.Cancel = func() error { return up.Process.Signal(syscall.SIGTERM) }
	if err := up.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("dynamo up: %w", err)
	}
	return nil
}

func pageHandler(dir string, cluster *config.Cluster, origin string) http.Handler {
	var endpoints []string
	for _, n := range cluster.Nodes {
		endpoints = append(endpoints, "http://"+n.HTTP)
	}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(dir+"/web")))
	mux.Handle("/client/", http.StripPrefix("/client", http.FileServer(http.Dir("client/js/dist"))))
	mux.Handle("/node_modules/", http.FileServer(http.Dir("client/js")))
	mux.HandleFunc("/endpoints.json", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(endpoints) // fails only if the browser has disconnected
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if "http://"+r.Host != origin { // such as localhost, which the nodes would reject
			http.Redirect(w, r, origin, http.StatusFound)
			return
		}
		mux.ServeHTTP(w, r)
	})
}
