package classify

import (
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
)

func TestClassify(t *testing.T) {
	const nowMs = 5000
	var (
		tombstone = causal.Value{Deleted: true}
		expiring  = causal.Value{ExpiresMs: nowMs + 1}
		expired   = causal.Value{ExpiresMs: nowMs}

		plain   = causal.Token{Kind: causal.TokenPlain}
		version = causal.Token{Kind: causal.TokenVersion, TagsWrites: true}
		nothing = causal.Token{Kind: causal.TokenNothing, TagsWrites: true}

		exact   = ResolverTraits{MergesExactly: true}
		guarded = ResolverTraits{MergesExactly: true, MayNeedContext: true}
	)
	const keepsBoth = causal.KeepsDeadline | causal.KeepsMetadata
	conditional := func(cl Class) Class {
		cl.Kind, cl.Quorum = KindConditional, QuorumRequired
		return cl
	}
	for _, tc := range []struct {
		name    string
		req     kv.Write
		context causal.Token
		traits  ResolverTraits
		// The keyspace has ancestors and no ttl, and the request is sloppy, unless these say otherwise.
		noAncestors, hasTTL, primariesOnly bool

		want    Class
		wantErr problem.Code
	}{
		{name: "put", context: plain, want: Class{Kind: KindDirect}},
		{name: "put without a context", want: Class{Kind: KindDirect, IsBlindPut: true}},
		{name: "put with an idempotency key", req: kv.Write{IdempotencyKey: "k"}, context: plain, want: Class{Keyed: true}},
		{name: "put with sloppy=false", context: plain, primariesOnly: true, want: Class{}},
		{name: "plain puts have no flags", req: kv.Write{Replace: true, KeptFlags: keepsBoth}, context: plain, want: Class{}},
		{name: "delete", req: kv.Write{Value: tombstone}, context: plain, want: Class{Kind: KindDirect}},

		{name: "exact put", context: version, traits: guarded, want: Class{Exact: true}},
		{name: "exact put with a plain context", context: plain, traits: exact, want: Class{Exact: true}},
		{name: "exact put without a context", traits: exact, want: Class{Exact: true, IsBlindPut: true}},
		{name: "exact context after a change of the resolver", context: version, want: Class{Exact: true}},
		{name: "exact context without ancestors", context: version, noAncestors: true, want: Class{}},
		{name: "exact put with a deadline", req: kv.Write{Value: expiring}, context: version, traits: exact, want: Class{Exact: true, Keyed: true}},
		{name: "deadline with a plain context", req: kv.Write{Value: expiring}, context: plain, traits: exact, want: Class{Exact: true}},
		{name: "replacement", req: kv.Write{Replace: true}, context: version, traits: exact, want: Class{Exact: true, Flags: causal.Reset}},
		{name: "kept attributes", req: kv.Write{KeptFlags: keepsBoth}, context: version, traits: exact, want: Class{Exact: true, Flags: keepsBoth}},
		{
			name: "retry after its deadline", req: kv.Write{Value: expired, RetryAge: time.Second}, context: version, traits: exact,
			want: Class{Exact: true, Keyed: true, Flags: causal.KeepsDeadline},
		},
		{name: "first value of an update", req: kv.Write{RefuseIfGone: true}, context: nothing, traits: exact, want: Class{Exact: true, Flags: keepsBoth}},
		{
			name: "first value in a keyspace with a ttl", req: kv.Write{MarkIfGone: true, Value: expiring}, context: nothing, traits: exact, hasTTL: true,
			want: Class{Exact: true, Keyed: true, Flags: causal.KeepsMetadata | causal.RenewsDeadline},
		},
		{
			name: "first value with its own ttl", req: kv.Write{MarkIfGone: true, TTL: new(time.Duration(0))}, context: nothing, traits: exact,
			want: Class{Exact: true, Flags: causal.KeepsMetadata},
		},
		{
			name: "first value as a replacement", req: kv.Write{RefuseIfGone: true, Replace: true}, context: nothing, traits: exact,
			want: Class{Exact: true, Flags: causal.Reset},
		},

		{name: "delete without a context", req: kv.Write{Value: tombstone}, want: Class{Kind: KindDelete, DeletesCurrent: true, Quorum: QuorumRequired}},
		{
			name: "exact delete without a context", req: kv.Write{Value: tombstone}, traits: guarded,
			want: Class{Kind: KindDelete, Exact: true, DeletesCurrent: true, DeletesAll: true, Flags: causal.DeletesAll, Quorum: QuorumRequired},
		},

		{name: "creation", traits: guarded, want: Class{Kind: KindCreate, Exact: true, IsBlindPut: true, Quorum: QuorumPreferred, NeedsMajority: true}},
		{
			name: "creation with sloppy=false", traits: guarded, primariesOnly: true,
			want: Class{Kind: KindCreate, Exact: true, IsBlindPut: true, Quorum: QuorumRequired, NeedsMajority: true},
		},

		{
			name: "operation", req: kv.Write{Operation: true, Value: expiring}, context: version,
			want: Class{Kind: KindOperation, Exact: true, Quorum: QuorumPreferred, NeedsMajority: true},
		},
		{
			name: "operation with sloppy=false", req: kv.Write{Operation: true, IdempotencyKey: "k/1"}, traits: guarded, primariesOnly: true,
			want: Class{Kind: KindOperation, Exact: true, Keyed: true, Quorum: QuorumRequired, NeedsMajority: true},
		},
		{
			name: "operation that merges a delete", req: kv.Write{Operation: true, Value: tombstone, Base: &causal.Value{}}, traits: exact,
			want: Class{Kind: KindOperation, Exact: true, Quorum: QuorumPreferred, NeedsMajority: true},
		},
		{
			name: "operation that needs a value", req: kv.Write{Operation: true, RefuseIfGone: true}, context: causal.Token{Kind: causal.TokenOperation},
			want: Class{Kind: KindOperation, Exact: true, Quorum: QuorumPreferred, NeedsMajority: true},
		},

		{name: "If-Match", req: kv.Write{IfMatch: `"a"`}, want: conditional(Class{NamesState: true})},
		{name: "If-Match with several ETags", req: kv.Write{IfMatchAny: []string{`"a"`}}, want: conditional(Class{NamesState: true})},
		{name: "If-None-Match", req: kv.Write{IfNoneMatch: true}, traits: guarded, want: conditional(Class{Exact: true, NamesState: true, Flags: keepsBoth})},
		{name: "If-Match: *", req: kv.Write{IfMatch: "*"}, traits: guarded, want: conditional(Class{Exact: true, Flags: causal.Reset})},
		{name: "If-Match: * with a context", req: kv.Write{IfMatch: "*", Value: expiring}, context: version, traits: exact, want: conditional(Class{Exact: true})},
		{name: "operation with If-Match: *", req: kv.Write{Operation: true, IfMatch: "*"}, want: conditional(Class{Exact: true})},
		{
			name: "delete with If-Match", req: kv.Write{Value: tombstone, IfMatch: `"a"`}, traits: exact,
			want: conditional(Class{Exact: true, NamesState: true, DeletesCurrent: true, DeletesAll: true}),
		},
		{
			name: "delete with If-Match: *", req: kv.Write{Value: tombstone, IfMatch: "*"}, traits: exact,
			want: conditional(Class{Exact: true, DeletesCurrent: true, DeletesAll: true, Flags: causal.Reset | causal.DeletesAll}),
		},
		{
			name: "revert", req: kv.Write{Correction: &kv.Correction{Revert: true}, IdempotencyKey: "revert/1"}, context: version, traits: exact,
			want: conditional(Class{Exact: true, Keyed: true, NamesState: true, Flags: causal.Reset}),
		},
		{
			name: "redo", req: kv.Write{Correction: &kv.Correction{}, IdempotencyKey: "redo/1/1"}, context: version, traits: exact,
			want: conditional(Class{Exact: true, Keyed: true, NamesState: true}),
		},

		{name: "put with the context of an operation", context: causal.Token{Kind: causal.TokenOperation}, traits: exact, wantErr: problem.BadContext},
		{name: "expired context", context: causal.Token{Kind: causal.TokenPlain, Expired: true}, wantErr: problem.BadContext},
		{name: "expired context of a late retry", req: kv.Write{Late: true}, context: causal.Token{Kind: causal.TokenPlain, Expired: true}, wantErr: problem.RetryTooLate},
		{name: "expired context of an exact put", context: causal.Token{Kind: causal.TokenPlain, Expired: true}, traits: exact, want: Class{Exact: true}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := plan.Request{NowMs: nowMs}
			p.Sloppy = !tc.primariesOnly
			p.Policy.Remembers = !tc.noAncestors
			if tc.hasTTL {
				p.Keyspace.TTL = time.Hour
			}
			if tc.context.Kind != causal.TokenNone {
				tc.req.Token = "sealed"
			}
			got, err := Classify(&tc.req, &tc.context, &p, tc.traits)
			if tc.wantErr == "" {
				assert.OK(t, err)
			} else if err == nil || calls.AsProblem(err).Code != tc.wantErr {
				t.Fatalf("got %v, want %s", err, tc.wantErr)
			}
			if got != tc.want {
				t.Errorf("got %+v\nwant %+v", got, tc.want)
			}
		})
	}
}
