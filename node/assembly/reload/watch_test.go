package reload

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestPollAppliesOnlyStableContents(t *testing.T) {
	old, next := strings.Repeat("o", 32), strings.Repeat("n", 64)
	file := &config.Cluster{Secret: old, SecretFile: filepath.Join(t.TempDir(), "secret")}
	applied := old
	r := New(Options{
		File: file, Logger: slog.New(slog.DiscardHandler), SetTokens: func([]config.Token) {},
		SetIssuers: func([]config.Issuer) error { return nil },
		SetSecrets: func(secret string, _ []string) error { applied = secret; return nil },
	})
	var w fileWatch
	for i, step := range []struct{ contents, want string }{
		{old, old},
		{"", old},
		{"", old},
		{next[:40], old},
		{next, old},
		{next + "\n", next},
		{"# no", next},
		{"# no", next},
		{"short\n" + next, next},
		{"short\n" + next, next},
	} {
		assert.OK(t, os.WriteFile(file.SecretFile, []byte(step.contents), 0o600))
		r.poll(&w)
		if applied != step.want {
			t.Fatalf("poll %d, of %q: the secret is %q, want %q", i, step.contents, applied, step.want)
		}
	}
}
