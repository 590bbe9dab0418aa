package sim

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

func (p polls) uploadScript(script string) {
	p.Helper()
	_, err := p.Node("n1").Resolvers().Upload(p.Ctx, "polls", schema.Upload{Module: []byte(script), Media: "text/javascript"})
	p.Must(err)
}

// race writes base, and then the sides concurrently. It returns the call that reads the key.
func (p polls) race(key, base string, sides ...string) Call {
	p.Helper()
	call := Call{Via: "n1", Keyspace: "polls", Key: key, Value: base, Options: writeAll()}
	p.Put(call)
	var tokens []string
	for range sides {
		tokens = append(tokens, p.Get(call).Token)
	}
	for i, side := range sides {
		p.Wait(10 * time.Millisecond)
		write := call
		write.Value, write.Token = side, tokens[i]
		p.Put(write)
	}
	return call
}

// overwrite replaces the value that a read gives, and so stores its merge.
func (p polls) overwrite(read Call, value string) {
	p.Helper()
	p.Wait(10 * time.Millisecond)
	read.Value, read.Token = value, p.Get(read).Token
	p.Put(read)
}

// history sends a request about the history of a key, and returns the body of the response.
func (p polls) history(method, keyAndQuery string) []byte {
	p.Helper()
	req, err := http.NewRequestWithContext(p.Ctx, method, "http://n1/v1/history/polls/"+keyAndQuery, http.NoBody)
	p.Must(err)
	resp, err := p.RoundTrip(req)
	p.Must(err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	p.Must(err)
	return body
}

func TestEarlyReturnDoesNotHideLoss(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadScript(`const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)
			export const merge3 = (base = { votes: 0 }, older, newer) =>
				same(older, base) ? newer : same(newer, base) ? older : { votes: older.votes + newer.votes - base.votes }`)
		read := p.race("k", `{"owner":"ann","votes":1}`, `{"owner":"ann","votes":2}`, `{"owner":"ann","votes":3}`)
		if got := p.Get(read).ResolverError; got != conflict.CodeUnlawful {
			p.Errorf("got the code %q, want %q", got, conflict.CodeUnlawful)
		}
		p.Must(p.change(schema.KeyspaceChange{Strict: new(true)}))
		// Only a real conflict loses the field, so the value can still be written.
		p.Put(Call{Via: "n1", Keyspace: "polls", Key: "new", Value: `{"owner":"ann","votes":1}`})
	})
}

func TestValidateFunction(t *testing.T) {
	simulatePolls(t, func(p polls) {
		const merge = `export const merge3 = ({ poll } = { poll: { votes: 0 } }, a, b) => ({ poll: { votes: a.poll.votes + b.poll.votes - poll.votes } })`
		poll := func(votes string) string { return `{"poll":{"votes":` + votes + `}}` }
		p.uploadScript(merge)
		text := p.race("text", poll("1"), poll(`"2"`), poll("3"))
		p.uploadScript(merge + `
			export const samples = [1, 3, 40].map(votes => ({ poll: { votes } }))
			merge3.validate = ({ poll }) => { if (!Number.isInteger(poll.votes) || poll.votes < 0) throw new Error('not a count') }`)
		// Without validation, the merge would join the texts.
		if got := p.Get(text).ResolverError; got != "guest_error" {
			p.Errorf("a merge of an invalid value has the code %q", got)
		}

		p.Must(p.change(schema.KeyspaceChange{Strict: new(true)}))
		_, err := p.TryPut(Call{Via: "n1", Keyspace: "polls", Key: "new", Value: poll("-1")})
		if !isCode(err, problem.ValueRefused) || !strings.Contains(err.Error(), "not a count") {
			p.Errorf("got %v, want a refusal with the function's message", err)
		}
		if got := p.Get(p.race("negative", poll("3"), poll("1"), poll("0"))).Inexact; got != replay.InexactInvalid {
			p.Errorf("an invalid result has the mark %q", got)
		}
		// The PUTs run only validate, so the forgotten field shows in the merge.
		const due = `,"due":"May"`
		if got := p.Get(p.race("due", poll("1"+due), poll("2"+due), poll("3"+due))).ResolverError; got != conflict.CodeUnlawful {
			p.Errorf("a merge that drops a field has the code %q", got)
		}
	})
}

func TestRedoDoesNotLoseData(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadScript(`export const merge3 = ({ poll } = { poll: { votes: 0 } }, a, b) => ({ poll: { votes: a.poll.votes + b.poll.votes - poll.votes } })`)
		p.uploadScript(`export const merge3 = (base, older, newer) => mergeFields([older, newer], base)`)
		p.overwrite(p.race("old", `{"poll":{"votes":1}}`, `{"poll":{"votes":2}}`, `{"poll":{"votes":3}}`), `{"poll":{"votes":4}}`)
		const withDue = `{"poll":{"due":"May","votes":4}}`
		p.overwrite(p.race("new", `{"poll":{"due":"May","votes":1}}`, `{"poll":{"due":"May","votes":2}}`, `{"poll":{"due":"May","votes":3}}`), withDue)
		_, err := p.Node("n1").Resolvers().Rollback(p.Ctx, "polls", 1, "")
		p.Must(err)
		p.history(http.MethodPost, "old?redo_since=2")
		if got := p.history(http.MethodPost, "new?redo_since=2"); !strings.Contains(string(got), "poll.due was") {
			p.Errorf("got %s, want an error that names the field", got)
		}
		p.Expect("polls", "old", `{"poll":{"votes":5}}`)
		p.Expect("polls", "new", withDue)
	})
}

func TestLaterFindingReachesAllNodes(t *testing.T) {
	simulatePollsWithLawRounds(t, 8, func(p polls) {
		p.uploadScript("export const merge3 = (base, older, newer) => ({ ...older, ...newer })")
		p.race("k", `{"title":"a","votes":1}`, `{"title":"b","votes":1}`, `{"title":"a","votes":2}`)
		p.Node("n1").Resolvers().Retest(p.Ctx, "polls")
		p.Wait(time.Second)
		for _, id := range []string{"n1", "n2", "n3"} {
			status, err := p.Node(id).Resolvers().Status("polls")
			p.Must(err)
			if got := status.Active.Check.Findings; len(got) != 1 || !strings.HasSuffix(got[0], "a change of title, a change of votes") {
				p.Errorf("%s shows the findings %q", id, got)
			}
		}
	})
}

func TestHistoryShowsStoredMerge(t *testing.T) {
	simulatePolls(t, func(p polls) {
		p.uploadScript("export const merge3 = (base, older, newer) => mergeFields([older, newer], base)")
		p.overwrite(p.race("k", `{"a":1,"b":1}`, `{"a":1}`, `{"a":2,"b":1}`), `{"a":7}`)
		var history schema.KeyHistory
		p.Must(json.Unmarshal(p.history(http.MethodGet, "k"), &history))
		write := history.Versions[0]
		if write.Merge == nil {
			p.Fatalf("the last write has no merge")
		}
		got := write.Diff
		for _, side := range write.Merge.Sides {
			got = append(got, side.Diff...)
		}
		want := []schema.ExplainDifference{{Path: "a", Before: "2", After: "7"}, {Path: "a", Before: "1", After: "2"}, {Path: "b", Before: "1"}}
		if !slices.Equal(got, want) {
			p.Errorf("got the changes %v, want %v", got, want)
		}
	})
}
