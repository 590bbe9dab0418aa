package client_test

// The examples that need a running node are in the directory examples.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"dynamo/client"
)

func ExampleNew() {
	c, err := client.New(client.Options{Endpoints: []string{"http://127.0.0.1:7101", "http://127.0.0.1:7102"}})
	if err != nil {
		log.Fatal(err)
	}
	v, err := c.Get(context.Background(), "default", "greeting", client.CallOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(v.Found, string(v.Bytes))
}

// A watch keeps a local copy of a keyspace up to date.
func ExampleClient_Watch() {
	c, err := client.New(client.Options{Endpoints: []string{"http://127.0.0.1:7101"}})
	if err != nil {
		log.Fatal(err)
	}
	mirror := map[string][]byte{}
	for e, err := range c.Watch(context.Background(), "default", client.WatchOptions{Snapshot: true, Values: true}) {
		switch {
		case err != nil:
			log.Fatal(err)
		case e.Type == client.EventReset:
			clear(mirror)
		case e.Type == client.EventChange && e.Value.Found:
			mirror[e.Key] = e.Value.Bytes
		case e.Type == client.EventChange:
			delete(mirror, e.Key)
		}
	}
}

// After an outage, Retry sends the same request again. Calling Apply again could count twice.
func ExampleUndecidedError() {
	c, err := client.New(client.Options{Endpoints: []string{"http://127.0.0.1:7101"}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	_, err = c.Apply(ctx, "shop", "tea", []byte(`{"add":{"stock":-1}}`), client.CallOptions{})
	if undecided, ok := errors.AsType[*client.UndecidedError](err); ok {
		_, err = undecided.Retry(ctx)
	}
	if err != nil {
		log.Fatal(err)
	}
}
