// Package reload applies changed files to a running node. [Reloader.Apply] takes a cluster file, and
// reports the settings that are not in effect. [WatchCertificates] selects the certificate of each port,
// reloads it when its files change, and warns about unencrypted traffic.
package reload

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"dynamo/node/config"
)

// A reload cannot give a node its first secret, so its causal contexts would stay forgeable.
var errIssuersNeedRestart = errors.New("issuers require a secret, and this node has started without one; stop all nodes, and start them with the new file")

// Options configure a Reloader. All fields are required.
type Options struct {
	// File and Self are the configuration with which the node started.
	File       *config.Cluster
	Self       config.Node
	SetSecrets func(secret string, others []string) error
	SetTokens  func([]config.Token)
	// SetIssuers changes nothing if it fails.
	SetIssuers func([]config.Issuer) error
	// Metadata and Resolvers compare the file with the settings that are changed through the API.
	Metadata interface {
		WarnDifferences(*config.Cluster)
		IgnoredSettings() []string
	}
	Resolvers interface {
		WarnDifferences([]config.Keyspace)
		IgnoredSettings() []string
	}
	Logger *slog.Logger
}

// Reloader applies changes of the cluster file. It is safe for concurrent use.
type Reloader struct {
	opts Options
	// mu serializes reloads.
	mu struct {
		sync.Mutex
		applied *config.Cluster
	}
	// ignored describes the changed settings that the last call of Apply skipped.
	ignored atomic.Pointer[[]string]
}

// New returns a Reloader.
func New(o Options) *Reloader {
	r := &Reloader{opts: o}
	r.mu.applied = o.File
	return r
}

// Apply applies the secrets, tokens and issuers of c, and reads their files again. Other settings need a
// restart. If c is rejected, nothing changes.
func (r *Reloader) Apply(c *config.Cluster) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := c.Node(r.opts.Self.ID); !ok {
		return fmt.Errorf("the cluster file has no node %q", r.opts.Self.ID)
	}
	// The listeners keep the addresses from startup, whatever c says.
	if err := c.CheckExposure(r.opts.Self); err != nil {
		return err
	}
	if len(c.Issuers) > 0 && !r.opts.File.HasSecret() {
		return errIssuersNeedRestart
	}
	c, err := c.ReadSecrets()
	if err != nil {
		return err
	}
	if err := r.applySecrets(c, "cluster file reloaded: settings other than secrets, tokens and issuers need a restart"); err != nil {
		return err
	}
	r.warnIgnoredSettings(c)
	return nil
}

// applySecrets puts the secrets, tokens and issuers of c into effect, and logs the event. r.mu must be held.
func (r *Reloader) applySecrets(c *config.Cluster, event string) error {
	if err := r.opts.SetIssuers(c.Issuers); err != nil {
		return err
	}
	previous := r.mu.applied
	secretChanged := c.HasSecret() && r.opts.File.HasSecret() &&
		(c.Secret != previous.Secret || !slices.Equal(c.OtherSecrets, previous.OtherSecrets))
	if secretChanged {
		if err := r.opts.SetSecrets(c.Secret, c.OtherSecrets); err != nil {
			return err
		}
	}
	r.opts.SetTokens(c.Tokens)
	r.mu.applied = c
	added, changed, removed := diffTokens(previous.Tokens, c.Tokens)
	r.opts.Logger.Info(event, "tokens", len(c.Tokens),
		"tokens_added", added, "tokens_changed", changed, "tokens_removed", removed, "secret_changed", secretChanged,
		"issuers", len(c.Issuers), "issuers_changed", !reflect.DeepEqual(c.Issuers, previous.Issuers))
	return nil
}

// diffTokens returns the names of the tokens that differ.
func diffTokens(before, after []config.Token) (added, changed, removed []string) {
	find := func(tokens []config.Token, name string) int {
		return slices.IndexFunc(tokens, func(t config.Token) bool { return t.Name == name })
	}
	for _, t := range after {
		if i := find(before, t.Name); i < 0 {
			added = append(added, t.Name)
		} else if old := before[i]; old.Role != t.Role || !slices.Equal(old.Values(), t.Values()) || !slices.Equal(old.Keyspaces, t.Keyspaces) {
			changed = append(changed, t.Name)
		}
	}
	for _, t := range before {
		if find(after, t.Name) < 0 {
			removed = append(removed, t.Name)
		}
	}
	return added, changed, removed
}
