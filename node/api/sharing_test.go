package api

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/fair"
	"dynamo/node/api/door"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
)

// withTeams configures the tokens heavy, light and ops, each of which is its own secret.
func withTeams(change func(*config.Limits)) func(*Options) {
	return func(o *Options) {
		o.Tokens = []config.Token{
			{Name: "heavy", Token: "heavy", Role: config.RoleWrite},
			{Name: "light", Token: "light", Role: config.RoleWrite},
			{Name: "ops", Token: "ops", Role: config.RoleAdmin},
		}
		change(&o.Limits)
	}
}

// sendAs sends a request without a body, and returns when the server has answered it or is blocked.
func (w *rawConn) sendAs(token, method, path string) *rawConn {
	w.send("%s %s HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nAuthorization: Bearer %s\r\n\r\n", method, path, token)
	synctest.Wait()
	return w
}

// blockKey makes the requests for the key "slow" wait until the result is called. With inQueue, they wait as in
// the queue of a key.
func (h *testServer) blockKey(inQueue bool) (unblock func()) {
	unblocked := make(chan struct{})
	h.kv.setBefore(func(ctx context.Context, key []byte) error {
		if inQueue && !ctx.(coordinator.QueueAdmitter).AdmitToQueue() {
			return overloaded()
		}
		if string(key) == "slow" {
			<-unblocked
		}
		return nil
	})
	return func() { close(unblocked) }
}

func TestRequestSlotsAreShared(t *testing.T) {
	configure := withTeams(func(l *config.Limits) { l.MaxInflightRequests, l.MaxQueuedRequests = 4, 2 })
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		defer h.blockKey(false)()
		for range 6 {
			connect().sendAs("heavy", "GET", "/v1/kv/ks/slow")
		}
		start := time.Now()
		refused := connect().send("PUT /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer heavy\r\nContent-Length: 1\r\n\r\nv").read("PUT")
		refused.problem(t, 503, "overloaded")
		if refused.Close {
			t.Error("the refusal of a small request ends its connection")
		}
		connect().sendAs("light", "GET", "/v1/kv/ks/k").read("GET").want(t, 404)
		connect().sendAs("heavy", "GET", "/v1/kv/other/k").read("GET").want(t, 404)

		for range 2 { // use up the burst
			connect().sendAs("light", "GET", "/v1/kv/ks/slow")
		}
		connect().sendAs("ops", "GET", "/v1/cluster").read("GET").want(t, 200)
		if waited := time.Since(start); waited > 0 {
			t.Errorf("the requests waited for %v", waited)
		}
	})
}

func TestBusyKeyHoldsNoRequestSlots(t *testing.T) {
	configure := withTeams(func(l *config.Limits) { l.MaxInflightRequests, l.MaxQueuedRequests = 4, 2 })
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		unblock := h.blockKey(true)
		var writers []*rawConn
		for range 6 {
			writers = append(writers, connect().sendAs("heavy", "PUT", "/v1/kv/ks/slow"))
		}
		if n := h.runningRequests(); n != 0 {
			t.Errorf("the waiting writes hold %d request slots", n)
		}
		connect().sendAs("heavy", "PUT", "/v1/kv/ks/slow").read("PUT").problem(t, 503, "overloaded")
		connect().sendAs("heavy", "GET", "/v1/kv/ks/k").read("GET").want(t, 404)
		connect().sendAs("heavy", "PUT", "/v1/kv/ks/k").read("PUT").want(t, 204)
		unblock()
		for _, w := range writers {
			w.read("PUT").want(t, 204)
		}
		if held, _ := h.slots.queues.Load(); held != 0 {
			t.Errorf("%d queue slots were not released", held)
		}
	})
}

func TestUserOfRequest(t *testing.T) {
	for _, c := range []struct {
		change func(*Options)
		want   fair.User
	}{
		{func(*Options) {}, fair.User{Kind: fair.Keyspace, Group: "ks"}},
		{withTeams(func(*config.Limits) {}), fair.User{Kind: fair.Token, Group: "ops", Name: "ks"}},
	} {
		h := start(t, c.change)
		users := make(chan fair.User, 1)
		h.kv.setBefore(func(ctx context.Context, _ []byte) error {
			derived, cancel := context.WithCancel(ctx)
			defer cancel()
			users <- fair.UserOf(derived, "unused")
			return nil
		})
		h.do(t, "GET", "/v1/kv/ks/k", "", "Authorization: Bearer ops").want(t, 404)
		if got := <-users; got != c.want {
			t.Errorf("got %+v, want %+v", got, c.want)
		}
	}
}

func TestLeakedConnectionsGiveWay(t *testing.T) {
	configure := withTeams(func(l *config.Limits) { l.MaxConnections = 4 })
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		var leaked []*rawConn
		for _, token := range []string{"light", "heavy", "heavy", "heavy"} {
			w := connect()
			w.sendAs(token, "GET", "/v1/kv/ks/k").read("GET").want(t, 404)
			leaked = append(leaked, w)
			time.Sleep(3 * time.Second)
		}
		connect().sendAs("heavy", "GET", "/v1/kv/ks/k").read("GET").problem(t, 503, "overloaded")
		for _, path := range []string{"/healthz", "/readyz", "/metrics"} {
			if !connect().sendAs("", "GET", path).read("GET").want(t, 200).Close {
				t.Errorf("%s keeps a connection in the reserve", path)
			}
		}
		if connect().sendAs("ops", "GET", "/v1/cluster").read("GET").want(t, 200).Close {
			t.Error("the administrator got no place")
		}
		leaked[1].wantClosed()
		leaked[0].sendAs("light", "GET", "/v1/kv/ks/k").read("GET").want(t, 404)
		if log := h.log.String(); !strings.Contains(log, `user="token heavy/ks" connections=3`) {
			t.Errorf("the log does not name the token:\n%s", log)
		}
	})
}

func TestBusyConnectionGivesWayAfterItsResponse(t *testing.T) {
	configure := withTeams(func(l *config.Limits) { l.MaxConnections = 2 })
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		unblock := h.blockKey(false)
		busy := []*rawConn{connect().sendAs("heavy", "GET", "/v1/kv/ks/slow"), connect().sendAs("heavy", "GET", "/v1/kv/ks/slow")}
		if connect().sendAs("light", "GET", "/v1/kv/ks/k").read("GET").want(t, 404).Close {
			t.Error("the light user got no place")
		}
		unblock()
		if busy[0].read("GET").want(t, 404).Close == busy[1].read("GET").want(t, 404).Close {
			t.Error("exactly one of the heavy user's connections must end")
		}
	})
}

// Connections that send nothing, or half a request, must not fill the reserve for long.
func TestProbePassesSilentConnections(t *testing.T) {
	configure := func(o *Options) { o.Limits.MaxConnections = 2 }
	for _, sent := range []string{"", "GET /v1/kv/k"} {
		onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
			start := time.Now()
			for range 3 * door.MaxRefusing {
				w := connect()
				if sent != "" {
					w.send("%s", sent)
				}
			}
			connect().send(healthRequest).read("GET").want(t, 200)
			if waited := time.Since(start); waited > time.Second {
				t.Errorf("the probe waited for %v", waited)
			}
			if n := h.door.Count(); n > 2+door.MaxRefusing {
				t.Errorf("%d connections are open", n)
			}
		})
	}
}
