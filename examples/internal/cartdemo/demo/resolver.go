package demo

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"dynamo/client"
	"dynamo/examples/internal/cartdemo/shop"
	"dynamo/node/schema"
)

// The README's function, and a module that merges carts in the same way. The paths are relative to the repository root.
const (
	readmeScript = "examples/cart-merge/merge.js"
	cartModule   = "examples/cart-merge/cart.wasm"
)

// chooseResolver selects the resolver of the story, and shows it.
func (s *story) chooseResolver(ctx context.Context, o Options) error {
	if o.Resolver != "" {
		s.resolver = o.Resolver
		s.title("The keyspace %q gets your resolver, %s", demoKeyspace, s.resolver)
		return nil
	}
	version, err := exec.CommandContext(ctx, s.cluster.Binary(), "version").Output()
	if err != nil {
		return fmt.Errorf("run %s version: %w", o.Dynamo, err)
	}
	s.resolver, s.mergedCart = readmeScript, bothCarts
	s.title("The keyspace %q gets a resolver: a function that merges concurrent writes of a cart", demoKeyspace)
	if err := s.printScript(`^export function merge3.*?^export const empty[^\n]*`); err != nil {
		return err
	}
	if !strings.Contains(string(version), "javascript included") {
		s.resolver = cartModule
		s.printf("%s has no JavaScript engine, whose build needs npm.", o.Dynamo)
		s.printf("So the demo uses %s instead, which is compiled from Go and merges in the same way.", s.resolverName())
	}
	return nil
}

// printScript prints the part of the README's script that matches a pattern.
func (s *story) printScript(pattern string) error {
	script, err := os.ReadFile(readmeScript)
	if err != nil {
		return err
	}
	for line := range strings.Lines(regexp.MustCompile("(?ms)" + pattern).FindString(string(script))) {
		s.printf("%s", strings.TrimRight(line, "\r\n"))
	}
	fmt.Fprintln(s.out)
	return nil
}

func (s *story) resolverName() string { return filepath.Base(s.resolver) }

// upload activates the resolver, and waits until every node has compiled it.
func (s *story) upload(ctx context.Context) error {
	upload, err := shop.ReadResolver(s.resolver)
	if err != nil {
		return err
	}
	n := s.nodes[0]
	err = s.retry(ctx, func(ctx context.Context) error {
		_, err := n.Client.PutKeyspace(ctx, demoKeyspace, schema.KeyspaceChange{Ancestors: new(true)})
		return err
	})
	if err != nil {
		return fmt.Errorf("create keyspace %s: %w", demoKeyspace, err)
	}
	if err := s.writeOtherCarts(ctx); err != nil {
		return err
	}
	s.printf("uploading %s; each node compiles it, which takes some seconds", s.resolver)
	up, err := n.UploadResolver(ctx, demoKeyspace, upload)
	if err != nil {
		return err
	}
	if err := shop.AwaitResolver(ctx, s.nodes, demoKeyspace, up.SHA256); err != nil {
		return err
	}
	s.sha256 = up.SHA256
	check := up.Check.Outcome
	if up.Check.Detail != "" {
		check += " (" + up.Check.Detail + ")"
	}
	s.printf("active on all nodes as %.12s…; the upload has tested it: %s", up.SHA256, check)
	return nil
}

// writeOtherCarts stores some values on which the upload can test a resolver that has no samples.
func (s *story) writeOtherCarts(ctx context.Context) error {
	for customer, value := range map[string]string{"carol": `{"items":{"coffee":1,"milk":1}}`, "dave": `{"items":{"milk":2,"tea":5}}`} {
		if err := s.write(ctx, s.nodes[0], customer, value, client.CallOptions{W: "all"}); err != nil {
			return err
		}
	}
	return nil
}
