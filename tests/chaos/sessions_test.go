package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/sim/history"
	"dynamo/tests/testcluster"
)

const (
	sessionKeyspace = "sessions"
	// A session gets about writesPerSession increments, each of which renews its TTL.
	sessionClients, writesPerSession = 2, 12
	shortTTL, longTTL                = 2 * time.Second, 24 * time.Hour
	// expirySlack covers the disagreement of the nodes about the time.
	expirySlack = time.Second
)

// session is a counter with a TTL. It belongs to one client.
type session struct {
	key         string
	ttl         time.Duration
	sent, acked int
	// answered is when the last write returned. unanswered is set if a write got no response: a
	// paused node may then set its deadline at any later time.
	answered   time.Time
	unanswered bool
}

// sessions checks expiry in a keyspace with exact merges. A session with a short TTL must be gone
// after its deadline, and one with a long TTL must keep every acknowledged increment.
type sessions struct {
	run *run
	all [sessionClients][]*session
}

func newSessions(r *run) *sessions {
	r.createCounters(sessionKeyspace)
	r.keyspaces, r.watched = append(r.keyspaces, sessionKeyspace), append(r.watched, sessionKeyspace)
	return &sessions{run: r}
}

func (s *sessions) work(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range s.all {
		u, own := &user{run: s.run, r: rand.New(rand.NewPCG(s.run.seed, uint64(2000+i)))}, &s.all[i]
		wg.Go(func() {
			u.work(ctx, func(context.Context) {
				if len(*own) == 0 || u.r.IntN(writesPerSession) == 0 {
					ttl := []time.Duration{shortTTL, longTTL}[len(*own)%2]
					*own = append(*own, &session{key: fmt.Sprint(i, "-", len(*own)), ttl: ttl})
				}
				ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
				defer cancel()
				_ = s.write(ctx, u.randomServer(), (*own)[len(*own)-1]) // the session records the outcome
				_, _ = s.read(ctx, u.randomServer(), (*own)[u.r.IntN(len(*own))])
			})
		})
	}
}

func (s *sessions) write(ctx context.Context, via *server, k *session) error {
	k.sent++
	_, err := via.client.Do(ctx, client.Request{
		Method: http.MethodPost, Path: client.Path("kv", sessionKeyspace, k.key), Body: []byte(increment),
		Header: http.Header{"X-Dynamo-Ttl": {k.ttl.String()}},
	})
	k.answered = time.Now()
	_, answered := errors.AsType[*client.Error](err)
	switch s.run.outcome("increment of session "+k.key+" via "+via.ID, err) {
	case history.Acked:
		k.acked++
	case history.Unknown:
		k.unanswered = k.unanswered || !answered
	}
	return err
}

// read returns a session's counter, or 0 if it is absent. It checks what holds even during faults.
func (s *sessions) read(ctx context.Context, via *server, k *session) (int, error) {
	request := fmt.Sprintf("%.3fs read of session %s via %s", s.run.since().Seconds(), k.key, via.ID)
	overdue := time.Since(k.answered.Add(k.ttl))
	v, err := via.once.Get(ctx, sessionKeyspace, k.key, client.CallOptions{})
	if s.run.outcome(request, err) != history.Acked || !v.Found {
		return 0, err
	}
	var value struct{ N int }
	switch {
	case len(v.Siblings) > 0:
		s.run.violation("%s: %d siblings: %s %s", request, len(v.Siblings), v.ResolverError, v.ResolverMessage)
	case json.Unmarshal(v.Bytes, &value) != nil || value.N < 1 || value.N > k.sent:
		s.run.violation("%s: got %s after %d increments", request, v.Bytes, k.sent)
	case v.Expires.IsZero():
		s.run.violation("%s: the value has no deadline", request)
	case overdue > expirySlack && !k.unanswered:
		s.run.violation("%s: got %s %v after its deadline", request, v.Bytes, overdue)
	}
	return value.N, nil
}

func (s *sessions) check(ctx context.Context) {
	members := s.run.c.members()
	all := slices.Concat(s.all[:]...)
	// Every session takes one more operation. It also makes watchers report the key again, which they
	// need not do if a crash has lost an unacknowledged write that they had already shown.
	err := parallel(all, func(k *session) error {
		via := members[k.sent%len(members)]
		return testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error { return s.write(ctx, via, k) })
	})
	if err == nil {
		<-time.After(shortTTL + expirySlack)
		err = parallel(all, func(k *session) error { return s.checkSession(ctx, members, k) })
	}
	if err != nil {
		s.run.violation("sessions: %v", err)
	}
	s.run.t.Logf("sessions: %d keys", len(all))
}

func (s *sessions) checkSession(ctx context.Context, members []*server, k *session) error {
	least, most := k.acked, k.sent
	if k.ttl == shortTTL {
		least, most = 0, 0
	}
	for _, via := range members {
		var n int
		err := testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) (err error) {
			n, err = s.read(ctx, via, k)
			return err
		})
		if err != nil {
			return err
		}
		if n < least || n > most {
			return fmt.Errorf("%s with a TTL of %v is %d via %s, want %d to %d", k.key, k.ttl, n, via.ID, least, most)
		}
	}
	return nil
}
