// Command shopping-list starts the example's cluster and serves the files of its page. Run it with
// "make shopping-list".
package main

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

func main() {
	binary := flag.String("dynamo", "bin/dynamo", "the dynamo binary")
	file := flag.String("config", "examples/shopping-list/cluster.yaml", "the cluster file")
	flag.Parse()
	if err := run(*binary, *file); err != nil {
		log.Fatal(err)
	}
}

func run(binary, file string) error {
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
	server := &http.Server{Handler: pageHandler(cluster, origin), ReadHeaderTimeout: time.Minute}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) }) // returns at Close
	defer serving.Wait()
	defer server.Close()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	up := exec.CommandContext(ctx, binary, "up", "-f", file)
	up.Stdout, up.Stderr = os.Stdout, os.Stderr
	// Give the child its own process group. Otherwise Ctrl-C would reach it twice, from the terminal
	// and from Cancel, and it would skip its graceful shutdown.
	up.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	up.Cancel = func() error { return up.Process.Signal(syscall.SIGTERM) }
	fmt.Printf("Open %s in two windows.\n\n", origin)
	if err := up.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("dynamo up: %w", err)
	}
	return nil
}

func pageHandler(cluster *config.Cluster, origin string) http.Handler {
	var endpoints []string
	for _, n := range cluster.Nodes {
		endpoints = append(endpoints, "http://"+n.HTTP)
	}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir("examples/shopping-list/web")))
	mux.Handle("/client/", http.StripPrefix("/client", http.FileServer(http.Dir("client/js/dist"))))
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
