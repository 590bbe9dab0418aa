package main

import (
	"strings"
	"testing"

	"dynamo/node/cluster"
)

func TestHandshakeAnnouncesTheVersion(t *testing.T) {
	if announced := cluster.CurrentRelease().String(); strings.TrimSuffix(version, "-dev") != announced {
		t.Errorf("the binary has the version %s, but its nodes announce %s", version, announced)
	}
}
