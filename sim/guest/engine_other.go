//go:build !wasip1

package main

import "dynamo/resolver"

// engine returns nil, so that a native build runs resolvers in its own process.
func engine() resolver.Engine { return nil }
