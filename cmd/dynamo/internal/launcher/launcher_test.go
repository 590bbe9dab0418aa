package launcher

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestAnotherNodeOnThePortIsNotReady(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(client.HeaderNode, "n1")
	}))
	defer server.Close()
	for id, want := range map[string]bool{"n1": true, "n2": false} {
		cluster := &config.Cluster{Nodes: []config.Node{{ID: id, HTTP: server.Listener.Addr().String()}}}
		l := &launcher{Options: Options{Cluster: cluster}}
		assert.OK(t, l.newClients())
		if isReady := len(l.pollReadiness(t.Context())) == 0; isReady != want {
			t.Errorf("%s is ready: %v, want %v", id, isReady, want)
		}
	}
}
