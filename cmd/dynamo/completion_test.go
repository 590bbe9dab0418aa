package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/tests/testcluster"
)

// completionHandlers returns handlers for the requests that completion sends.
func completionHandlers() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /v1/keyspaces": respondWith(`{"keyspaces":[{"name":"carts"},{"name":"notes"}]}`),
		"GET /v1/cluster":   respondWith(`{"members":[{"id":"n1"},{"id":"n2"}]}`),
		"GET /v1/kv/carts":  respondWith(`{"keys":[{"key":"alice"},{"key":"ada"}],"next":null}`),
	}
}

func TestCompletionOffers(t *testing.T) {
	n := newFakeNode(t, completionHandlers())
	const names, files = ":4", ":0" // whether the shell offers files too
	for line, want := range map[string]string{
		"kv g":                            "get\tRead a value\n" + names,
		"kv get ":                         "carts\nnotes\n" + names,
		"kv get carts a":                  "alice\nada\n" + names,
		"kv put carts alice ":             names,
		"kv get carts alice ":             names,
		"cluster leave ":                  "n1\nn2\n" + names,
		"cluster replace ":                "n1\nn2\n" + names,
		"cluster replace n1 ":             names,
		"kv get -o ":                      "raw\njson\n" + names,
		"serve --log-level ":              "debug\ninfo\nwarn\nerror\n" + names,
		"serve -f ":                       files,
		"serve ":                          names,
		"config check ":                   files,
		"resolver run cart.wasm a.json ":  files,
		"resolver upload carts builtin:c": "builtin:cart\n" + files,
		"completion ":                     "bash\nzsh\nfish\n" + names,
		"help kv g":                       "get\tRead a value\n" + names,
	} {
		t.Run(line, func(t *testing.T) {
			t.Setenv("DYNAMO_ENDPOINT", n.url)
			var code int
			var out string
			// Completion offers nothing if the node does not respond within a second.
			testcluster.Eventually(t, "completion", func() error {
				code, out, _ = cli(t, append([]string{"__complete"}, strings.Split(line, " ")...)...)
				if want != names && strings.TrimSpace(out) == names {
					return errors.New("no completions")
				}
				return nil
			})
			if code != 0 || strings.TrimSpace(out) != want {
				t.Errorf("exit %d: %q, want %q", code, out, want)
			}
		})
	}
	t.Run("nothing without a cluster", func(t *testing.T) {
		t.Setenv("DYNAMO_ENDPOINT", "not a URL")
		if code, out, _ := cli(t, "__complete", "kv", "get", ""); code != 0 || strings.TrimSpace(out) != names {
			t.Errorf("exit %d: %q", code, out)
		}
	})
}

// TestCompletionInShells runs the completion script in each installed shell.
func TestCompletionInShells(t *testing.T) {
	n := newFakeNode(t, completionHandlers())
	dir := filepath.Dir(builder.Binary(t))
	for shell, script := range map[string]string{
		"bash": `source /usr/share/bash-completion/bash_completion && source <(dynamo completion bash)
			compopt() { :; } # only readline may call it
			COMP_LINE="dynamo kv get ca" COMP_POINT=16 COMP_WORDS=(dynamo kv get ca) COMP_CWORD=3 COMP_TYPE=9
			__start_dynamo && echo "${COMPREPLY[@]}"`,
		"fish": `dynamo completion fish | source; complete --do-complete "dynamo kv get ca"`,
		// The zsh widget needs a terminal, so only check that it is registered.
		"zsh": `autoload -Uz compinit && compinit -u -D && source <(dynamo completion zsh) && [[ $_comps[dynamo] == _dynamo ]] && echo carts`,
	} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skipf("SKIPPED: no %s here", shell)
			}
			if _, err := os.Stat("/usr/share/bash-completion/bash_completion"); shell == "bash" && err != nil {
				t.Skip("SKIPPED: no bash-completion here")
			}
			testcluster.Eventually(t, "completion", func() error {
				c := exec.Command(shell, "-c", script)
				c.Env = append(os.Environ(), "PATH="+dir+string(os.PathListSeparator)+os.Getenv("PATH"), "DYNAMO_ENDPOINT="+n.url, "HOME="+t.TempDir())
				if out, err := c.Output(); err != nil || strings.TrimSpace(string(out)) != "carts" {
					return fmt.Errorf("%v: %q", err, out)
				}
				return nil
			})
		})
	}
}

func TestCompletionOfAnUnknownShell(t *testing.T) {
	if code, _, errs := cli(t, "completion", "tcsh"); code != 2 || !strings.Contains(errs, "bash, zsh, fish") {
		t.Errorf("exit %d: %s", code, errs)
	}
}
