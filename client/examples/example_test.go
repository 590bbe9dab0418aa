// Package examples has the examples of the Go client that run against a node. They are not in package client,
// because "go mod tidy" in a program with the client would then download the libraries of the server.
package examples

import (
	"context"
	"errors"
	"fmt"
	"log"

	"dynamo/client"
	"dynamo/node/schema"
)

func Example_update() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	for _, item := range []string{"apples\n", "tea\n"} {
		_, err := c.Update(ctx, "notes", "shopping", func(current client.Value) ([]byte, error) {
			return append(current.Bytes, item...), nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	list, err := c.Get(ctx, "notes", "shopping", client.CallOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s", list.Bytes)
	// Output:
	// apples
	// tea
}

// Of several clients that claim a name, only one succeeds.
func Example_create() {
	c, stop := connect()
	defer stop()

	for _, user := range []string{"ann", "bob"} {
		_, err := c.Create(context.Background(), "notes", "editor", []byte(user), client.CallOptions{})
		switch {
		case client.IsPreconditionFailed(err):
			fmt.Println(user, "is too late")
		case err != nil:
			log.Fatal(err)
		default:
			fmt.Println(user, "is the editor")
		}
	}
	// Output:
	// ann is the editor
	// bob is too late
}

// A counter needs a keyspace with a merge rule. Operations then change it without a read.
func Example_uploadResolver() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	if _, err := c.PutKeyspace(ctx, "shop", schema.KeyspaceChange{Ancestors: new(true), MaxValueBytes: new(8192)}); err != nil {
		log.Fatal(err)
	}
	if _, err := c.UploadResolver(ctx, "shop", client.Upload{Rules: []byte("stock: sum")}); err != nil {
		log.Fatal(err)
	}
	for _, operation := range []string{`{"add":{"stock":5}}`, `{"add":{"stock":-2}}`} {
		r, err := c.Apply(ctx, "shop", "tea", []byte(operation), client.CallOptions{ReturnValue: true})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s\n", r.Value.Bytes)
	}
	// Output:
	// {"stock":5}
	// {"stock":3}
}

// Each item succeeds or fails by itself.
func Example_batch() {
	c, stop := connect()
	defer stop()

	results, err := c.Batch(context.Background(), "notes", []client.BatchItem{
		{Op: client.BatchPut, Key: "a", Value: []byte("1")},
		{Op: client.BatchPut, Key: "", Value: []byte("2")},
		{Op: client.BatchGet, Key: "a"},
	}, client.BatchOptions{})
	fmt.Println("all succeeded:", err == nil)
	for i, r := range results {
		if e, ok := errors.AsType[*client.Error](r.Err); ok {
			fmt.Printf("item %d: %s, maybe stored: %v\n", i, e.Code, client.MaybeStored(r.Err))
		}
	}
	fmt.Printf("a = %s\n", results[2].Value.Bytes)
	// Output:
	// all succeeded: false
	// item 1: bad_key, maybe stored: false
	// a = 1
}

func Example_scan() {
	c, stop := connect()
	defer stop()
	ctx := context.Background()

	for _, key := range []string{"user/bob", "user/ann", "group/ops"} {
		if _, err := c.Put(ctx, "notes", key, nil, client.CallOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	for entry, err := range c.Scan(ctx, "notes", client.ScanOptions{Prefix: "user/"}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(entry.Key)
	}
	// Output:
	// user/ann
	// user/bob
}
