package backup

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/schema"
	"dynamo/sim/oracle"
)

// deviceEdit is a change of the field n that a device has kept. 0 stands for no value.
type deviceEdit struct {
	key, id  string
	from, to int
	first    time.Time
}

// idle lets virtual time pass.
func idle(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (f *fixture) edit(key string, from, to int) deviceEdit {
	idle(10 * time.Millisecond)
	e := deviceEdit{key: key, id: fmt.Sprint(schema.DeviceKeyPrefix, "till-", from, "-", to, "/1"), from: from, to: to, first: time.Now()}
	q := oracle.Request{Method: http.MethodDelete, Path: "/v1/kv/ks/" + key, IdempotencyKey: e.id}
	if to != 0 {
		q = e.request(schema.Change{})
	}
	if r := q.Send(f.t.Context(), f.Cluster, "n1"); r.Status != http.StatusNoContent {
		f.t.Fatalf("%+v: %v", e, r)
	}
	idle(10 * time.Millisecond)
	return e
}

func (e deviceEdit) request(doc schema.Change) oracle.Request {
	valueOf := func(n int) *[]byte {
		if n == 0 {
			return nil
		}
		return new(fmt.Appendf(nil, `{"n":%d}`, n))
	}
	doc.Base, doc.Value, doc.ContentType = valueOf(e.from), valueOf(e.to), "application/json"
	body, _ := json.Marshal(doc)
	return oracle.Request{
		Method: http.MethodPost, Path: "/v1/kv/ks/" + e.key + "?sloppy=false", IdempotencyKey: e.id,
		ContentType: "application/vnd.dynamo.change+json", Body: body,
	}
}

// resend sends an edit as a device does that cannot tell whether the backup has it.
func (f *fixture) resend(e deviceEdit) oracle.Response {
	q := e.request(schema.Change{Time: e.first, Stored: e.first.Add(5 * time.Millisecond)})
	q.RetryAge = time.Since(e.first)
	return q.Send(f.t.Context(), f.Cluster, "n2")
}

func TestEditsAroundBackupCountOnceWithoutOnePrimary(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		idle(10 * time.Second)
		edits := []deviceEdit{f.edit("tea", 0, 1), f.edit("tea", 1, 11), f.edit("again", 0, 5), f.edit("again", 5, 0), f.edit("again", 0, 7), f.edit("gone", 0, 3)}
		f.backup()
		edits = append(edits, f.edit("tea", 11, 111), f.edit("new", 0, 2), f.edit("gone", 3, 0), f.edit("tea", 111, 1111))

		rebuilt := f.rebuilt(2)
		idle(time.Minute)
		rebuilt.restore(RestoreOptions{})
		rebuilt.Must(rebuilt.Stop(t.Context(), "n3"))
		idle(10 * time.Second)
		for _, e := range append(edits, edits...) {
			if r := rebuilt.resend(e); r.Status != http.StatusNoContent {
				t.Errorf("%+v: %v", e, r)
			}
		}
		for key, want := range map[string]int{"tea": 1111, "again": 7, "new": 2, "gone": 0} {
			if got := rebuilt.count("ks", key); got != want {
				t.Errorf("%s is %d, want %d", key, got, want)
			}
		}
	})
}

// The second backup has the later edit, but no log from which the nodes could put the earlier one before it.
func TestEditFromBeforeTwoRestoresIsNotOutOfOrder(t *testing.T) {
	withFixture(t, "sum", func(t *testing.T, f *fixture) {
		f.Do("PUT", "/v1/keyspaces/ks/resolver?check=warn", `{"n":"latest"}`)
		idle(10 * time.Second)
		f.edit("price", 0, 1)
		f.backup()
		raise, takeBack := f.edit("price", 1, 2), f.edit("price", 2, 1)

		second := f.rebuilt(2)
		idle(time.Minute)
		second.restore(RestoreOptions{})
		if r := second.resend(takeBack); r.Status != http.StatusNoContent {
			t.Fatal(r)
		}
		point := second.backup().Manifest
		third := f.rebuilt(3)
		idle(time.Minute)
		third.restore(RestoreOptions{At: point.ID})
		if r := third.resend(raise); r.Status != http.StatusUnprocessableEntity || third.count("ks", "price") != 1 {
			t.Errorf("got %v and the price %d, want a refusal and 1", r, third.count("ks", "price"))
		}
	})
}
