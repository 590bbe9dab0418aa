package docs

import (
	"flag"
	"os"
	"time"

	"dynamo/internal/assert"
)

var useNPM = flag.Bool("npm", false, "follow the recipes that need packages from npm")

const librariesPage = "docs/recipes/automerge-loro.md"

// followWithLibraries follows librariesPage with the real libraries, and then runs its functions with more writers.
func (s *shell) followWithLibraries(text string) {
	if !*useNPM {
		s.t.Skip("needs the npm registry: run make bundles-check")
	}
	assert.OK(s.t, os.CopyFS(s.dir, os.DirFS("testdata/libraries")))
	s.run(example{command: "npm ci --prefer-offline --ignore-scripts --no-audit --no-fund >&2"}, 10*time.Minute)
	s.follow(text)
	s.run(example{command: "node writers.mjs"}, 10*time.Minute)
}
