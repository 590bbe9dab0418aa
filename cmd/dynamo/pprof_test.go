package main

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
)

func TestProfilesAreForLoopbackOnly(t *testing.T) {
	for _, addr := range []string{"0.0.0.0:0", ":0", "10.1.2.3:6060", "127.0.0.1", "example.com:80"} {
		if stop, err := servePprof(addr); err == nil {
			stop()
			t.Errorf("%q was accepted", addr)
		} else if _, ok := errors.AsType[usageError](err); !ok {
			t.Errorf("%q: %v is not a usage error", addr, err)
		}
	}
	for _, addr := range []string{"", "127.0.0.1:0"} {
		stop, err := servePprof(addr)
		assert.OK(t, err)
		stop()
	}
}
