package reload

import (
	"context"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/config"
)

// pollInterval is how often the secret and token files are read.
const pollInterval = time.Second

// Watch applies changes of secret_file, token_file and key_file until ctx is done. It logs each problem once.
func (r *Reloader) Watch(ctx context.Context) {
	var w fileWatch
	for jobs.Pause(ctx, pollInterval) {
		r.poll(&w)
	}
}

// fileWatch is the state of Watch between two polls.
type fileWatch struct {
	// seen is the result of the previous poll, or nil if that failed with the message lastError.
	seen      *config.Cluster
	lastError string
}

// poll applies the files once two polls in a row have found the same contents. A file that is being
// written may hold a truncated secret, or lack a token that is still in use.
func (r *Reloader) poll(w *fileWatch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c, err := r.mu.applied.ReadSecrets()
	if err == nil && w.seen != nil && sameSecrets(c, w.seen) && !sameSecrets(c, r.mu.applied) {
		err = r.applySecrets(c, "secret and token files reloaded")
	}
	w.seen = c
	if err == nil {
		w.lastError = ""
	} else if err.Error() != w.lastError {
		w.lastError = err.Error()
		r.opts.Logger.Warn("failed to reload secret and token files; the previous values stay in use", "err", err)
	}
}

func sameSecrets(a, b *config.Cluster) bool {
	return a.Secret == b.Secret && slices.Equal(a.OtherSecrets, b.OtherSecrets) &&
		slices.EqualFunc(a.Issuers, b.Issuers, func(a, b config.Issuer) bool { return slices.Equal(a.Keys, b.Keys) }) &&
		slices.EqualFunc(a.Tokens, b.Tokens, func(a, b config.Token) bool { return slices.Equal(a.Values(), b.Values()) })
}
