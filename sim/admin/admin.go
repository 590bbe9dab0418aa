// Package admin simulates an administrator who changes resolvers while a cluster is under load.
// Each method of [Admin] is one kind of change.
package admin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"dynamo/node/assembly"
	"dynamo/node/base/jobs"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
	"dynamo/sim/rigged"
)

// Admin changes the resolver of one keyspace, retrying failed requests. It is not safe for
// concurrent use. All fields except Config are required.
type Admin struct {
	Keyspace string
	// Module is the keyspace's initial resolver. Number is embedded in the versions derived from
	// it, so that each Admin uploads different hashes.
	Module []byte
	Number int
	// Config is the configuration of Module, or nil.
	Config []byte
	Rand   *rand.Rand
	// Node returns any ready node, or nil.
	Node func() *assembly.Node
	Note func(format string, args ...any)
	// Violation is called for each violated guarantee.
	Violation func(promise, detail string)
}

// equivalentModule returns a module that behaves like Module but has another hash.
func (a *Admin) equivalentModule() []byte { return rigged.Version(a.Module, a.Number) }

// FixResolver replaces a faulty version with a correct one.
func (a *Admin) FixResolver(ctx context.Context) {
	a.retry(ctx, "restore a correct version", func(ctx context.Context, at *assembly.Node) error {
		return a.upload(ctx, at, schema.Upload{Module: a.equivalentModule(), Config: a.Config, Check: schema.CheckStrict})
	})
}

const (
	// The timeout of one attempt to change a resolver, and the maximum number of attempts.
	attemptTimeout = 5 * time.Second
	maxAttempts    = 20
)

// retry calls f with a newly chosen node until it succeeds, and reports whether it did.
func (a *Admin) retry(ctx context.Context, action string, f func(ctx context.Context, at *assembly.Node) error) bool {
	for range maxAttempts {
		if at := a.Node(); at != nil {
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			err := f(attempt, at)
			cancel()
			a.Note("resolver of %s: %s: %v", a.Keyspace, action, err)
			if err == nil {
				return true
			}
		}
		if !jobs.Pause(ctx, 300*time.Millisecond) {
			return false
		}
	}
	return false
}

func (a *Admin) upload(ctx context.Context, at *assembly.Node, u schema.Upload) error {
	_, err := at.Resolvers().Upload(ctx, a.Keyspace, u)
	if e, ok := errors.AsType[*problem.Error](err); ok && (e.Code == problem.ResolverUnlawful || e.Code == problem.ResolverInvalid) {
		a.Violation("correct resolvers are accepted", fmt.Sprintf("upload failed: %v", e))
	}
	return err
}

// Upgrade activates an equivalent version. method selects the rollout: an upload to only one node,
// a shadow test and promotion, an upload and rollback, or a plain upload.
func (a *Admin) Upgrade(ctx context.Context, method int) {
	u := schema.Upload{Module: a.equivalentModule(), Config: a.Config, Check: schema.CheckStrict}
	switch method % 4 {
	case 0:
		u.Alone = true
	case 1:
		u.Inactive = true
	}
	done := a.retry(ctx, "upload an equivalent version", func(ctx context.Context, at *assembly.Node) error { return a.upload(ctx, at, u) })
	if !done || method%4 > 2 {
		return
	}
	id := ""
	switch method % 4 {
	case 1:
		a.retry(ctx, "start a shadow test", func(ctx context.Context, at *assembly.Node) error {
			up, err := at.Resolvers().Upload(ctx, a.Keyspace, u)
			if err != nil {
				return err
			}
			id = up.SHA256
			_, err = at.Resolvers().Shadow(ctx, a.Keyspace, id)
			return err
		})
		jobs.Pause(ctx, time.Duration(a.Rand.IntN(2000))*time.Millisecond)
		a.retry(ctx, "promote the candidate", func(ctx context.Context, at *assembly.Node) error {
			_, err := at.Resolvers().Promote(ctx, a.Keyspace, id, schema.CheckStrict, "")
			return err
		})
	case 2:
		jobs.Pause(ctx, time.Duration(a.Rand.IntN(2000))*time.Millisecond)
		a.retry(ctx, "roll back", func(ctx context.Context, at *assembly.Node) error {
			_, err := at.Resolvers().Rollback(ctx, a.Keyspace, 1, "")
			return err
		})
	}
}

// BindFailing activates a version that fails for some requests. variant selects the type and
// frequency of the failure.
func (a *Admin) BindFailing(ctx context.Context, variant int) {
	rig, every, check := rigged.Trapping, byte(1+variant%3), schema.CheckStrict
	if variant%4 == 0 {
		rig = rigged.ExhaustingFuel
	}
	if variant%2 == 0 {
		check = schema.CheckOff // an unchecked resolver never collapses siblings
	}
	module, err := rig(a.equivalentModule(), every)
	if err != nil {
		a.Violation("correct resolvers are accepted", fmt.Sprintf("%v", err))
		return
	}
	a.retry(ctx, "upload a failing version", func(ctx context.Context, at *assembly.Node) error {
		_, err := at.Resolvers().Upload(ctx, a.Keyspace, schema.Upload{Module: module, Config: a.Config, Check: check})
		return err
	})
}

// BindUnlawful activates a version whose result depends on sibling order. It first verifies that
// the strict law check rejects it.
func (a *Admin) BindUnlawful(ctx context.Context) {
	module, err := laws.WithSamples(rigged.Version(rigged.SelectingSibling(1), a.Number), [][]byte{[]byte(`["a"]`), []byte(`["b"]`), []byte(`["c"]`)})
	if err != nil {
		a.Violation("unlawful resolvers are refused", fmt.Sprintf("%v", err))
		return
	}
	force := []string{schema.CheckWarn, schema.CheckOff}[a.Number%2]
	a.retry(ctx, "upload an unlawful version", func(ctx context.Context, at *assembly.Node) error {
		up, err := at.Resolvers().Upload(ctx, a.Keyspace, schema.Upload{Module: module, Check: schema.CheckStrict, Inactive: true})
		if err == nil {
			a.Violation("unlawful resolvers are refused", fmt.Sprintf("the upload passed the law check: %+v", up.Check))
		}
		_, err = at.Resolvers().Upload(ctx, a.Keyspace, schema.Upload{Module: module, Check: force})
		return err
	})
}
