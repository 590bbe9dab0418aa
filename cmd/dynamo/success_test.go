package main

import (
	"os"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/internal/assert"
)

// TestCommandsSayWhatTheyDidNotDo has each case in which a command does nothing, does only a part, or ignores a flag.
// The steps build on each other.
func TestCommandsSayWhatTheyDidNotDo(t *testing.T) {
	p := newProcesses(t, 1)
	p.Start()
	p.WaitReady()
	t.Setenv("DYNAMO_ENDPOINT", p.Nodes[0].URL())
	t.Chdir(t.TempDir())
	const nodes = "cluster: x\nnodes: [{id: n1, http: '127.0.0.1:1', peer: '127.0.0.1:2', gossip: '127.0.0.1:3', data: d}]\n"
	for name, text := range map[string]string{
		"1.csv": "id,n\na,1\nb,2\n", "2.csv": "id,n\na,5\nb,2\nc,3\n", "1.json": `{"id":"a"}`, "export.csv": "key,n\na,1\n",
		"raw.csv":  "key,value,content_type,key_base64,value_base64\na,1,,,\n",
		"dump.sql": "--\nCOPY public.t (id, n) FROM stdin;\na\t1\n\\.\n",
		"7":        "7", "none.yaml": nodes,
		"three.yaml": nodes + "keyspaces: [{name: a}, {name: b, conflict: resolver, resolver: lost.wasm}, {name: c}]\n",
		"rules.yaml": "n: max\n",
	} {
		assert.OK(t, os.WriteFile(name, []byte(text), 0o600))
	}
	assert.OK(t, os.Mkdir("empty", 0o700))

	// quiet is for a step that resembles a case, but has done all that it was asked to.
	const quiet = ""
	var printed string
	for _, step := range []struct {
		// In command, '' is an empty argument, and PRINTED is the standard output of the previous step.
		command string
		code    int
		says    string
	}{
		{"import default 1.csv --key id", 0, "2 written, 0 unchanged, 0 refused\n"},
		{"kv put default gone v", 0, quiet},
		{"kv delete default gone", 0, quiet},
		{"backup dir", 0, quiet},
		{"import default 2.csv --key id", 0, "2 written, 1 unchanged, 0 refused; 1 of the written keys had another value"},
		{"import default 1.csv --key id --prefix x", 0, "0 records, 2 skipped"},
		{"import default 1.csv --key id --prefix '' --dry-run", 0, "--prefix has no effect because it is empty"},
		{"import default 1.csv --key id --key-separator : --dry-run", 0, "--key-separator has no effect"},
		{"import default 1.csv --key id --key n --key-separator : --dry-run", 0, quiet},
		{"import default 1.csv --key id --dry-run -o json", 0, "--output has no effect"},
		{"import default 1.csv --key id --number n --text n --dry-run", 0, `--number has no effect on column "n"`},
		{"import default raw.csv --number value --dry-run", 0, "--number has no effect"},
		{"import default 1.json --key id --header-line 2 --dry-run", 0, "--header-line has no effect"},
		{"import default dump.sql --key id --columns id,m --dry-run", 0, "--columns has no effect"},
		{"import default export.csv --dry-run", 0, `changed cells in column "n": 1, such as 5 to 1`},
		{"import absent export.csv --dry-run", 0, "a dry run shows the values of new keys"},

		{"export default out --prefix x", 0, "exported 0 keys"},
		{"export default out --prefix ''", 0, "--prefix has no effect"},
		{"export default out --resume", 0, "nothing to resume"},
		{"export default /dev/null --resume", 0, "--resume has no effect"},
		{"export default out.gz --gzip=false", 0, "--gzip has no effect"},
		{"export default out.gz", 0, quiet},
		{"export default ann@nas:out", 0, "another host, but is taken as the local path"},

		{"backup -", 2, "looks like standard output"},
		{"backup /dev/stdout", 2, "is standard output"},
		{"backup ~/dir", 2, "s3://BUCKET/PREFIX"},
		{"certs -f none.yaml ~/certs", 0, "is taken as the local path"},
		{"resolver new rules $DIR", 0, "is taken as the local path"},
		{"restore dir --missing", 0, "0 written, 2 unchanged, 0 refused; 1 of the unchanged keys keep another value"},
		{"restore dir --replace", 0, "1 written, 1 unchanged, 0 refused; 1 of the written keys had another value"},
		{"restore dir --replace --ttl 1h", 0, "--ttl has no effect"},
		{"restore dir --replace --key a", 0, quiet},
		{"restore dir --replace --key a --keyspace default --keyspace notes", 0, `no key matches "a": notes`},
		{"restore dir --key gone --as copy1", 0, "the selected keys are deleted"},
		{"restore dir --key a --as copy2", 0, quiet},
		{"kv put default brief v --ttl 1h", 0, quiet},
		{"backup dir", 0, quiet},
		{"restore dir --replace --ttl 2h", 0, quiet},
		{"backup prune dir --keep-last 1", 0, "2 restore points stay"},

		{"kv put default k v --context ''", 0, "--context has no effect"},
		{"kv put default k v --idempotency-key ''", 0, "--idempotency-key has no effect"},
		{"kv put default k v --first-attempt 2100-01-01T00:00:00Z", 0, "--first-attempt without --idempotency-key"},
		{"kv put default once v --if-none-match * --idempotency-key i", 0, quiet},
		{"kv put default once v --if-none-match * --idempotency-key i", 0, "nothing was written again"},
		{"kv put notes k 1", 0, quiet},
		{"kv delete notes k --context PRINTED", 0, quiet},
		{"kv put notes l 1", 0, quiet},
		{"kv put notes l 2", 0, "kept beside it as a sibling"},
		{"kv delete notes l --context PRINTED", 0, "the key still has a value"},

		{"keyspace create s --conflict '' --ancestors", 0, "--conflict has no effect"},
		{"kv history s --sloppy=false", 0, "--sloppy has no effect"},
		{"kv revert s --prefix x --at -1ns", 0, "0 changed, 0 unchanged"},
		{"keyspace update s --strict -o json", 0, "strict refuses nothing"},
		{"keyspace apply -f none.yaml", 0, "lists no keyspaces"},
		{"keyspace apply -f three.yaml", 1, "1 of 3 keyspaces were applied"},
		{"keyspace delete a --yes -o json", 0, "keyspace a "},

		{"resolver remove s", 0, "had no active resolver"},
		{"resolver upload s rules.yaml --check off --samples .", 0, "--samples has no effect on the laws"},
		{"resolver upload s rules.yaml --check off --samples empty", 0, "has no files"},
		{"resolver rollback s --version 1", 0, "was already active"},
		{"resolver redo s --since-version 1 --since -1h --dry-run", 0, "--since has no effect"},
		{"resolver release s", 0, "had the resolver in quarantine"},
		{"resolver shadow s --stop", 0, "was running a shadow test"},
		{"resolver get s --config settings", 0, "--config has no effect"},
		{"resolver get s --config settings -o json", 0, "--config has no effect"},
		{"resolver remove s", 0, quiet},
		{"resolver rollback s --version 1", 0, quiet},
		{"resolver check builtin:max --samples empty", 0, "has no files"},
		{"resolver run builtin:max 7 7 --expect ''", 0, "--expect has no effect"},

		{"cluster shrink --keep n1", 0, "no member has to leave"},
		{"bench --duration 1ms --clients 1 --reads 1 --w 1", 0, "--w has no effect"},
		{"bench --duration 1ms --clients 1 --keyspace s --writes read-modify-write --value-bytes 5", 0, "--value-bytes has no effect"},
	} {
		args := strings.Fields(step.command)
		for i, arg := range args {
			args[i] = strings.NewReplacer("''", "", "PRINTED", printed).Replace(arg)
		}
		code, out, errs := clitest.Run(t, args...)
		printed = strings.TrimSpace(out)
		if code != step.code || !strings.Contains(out+errs, step.says) || (step.says == quiet && strings.Contains(errs, "warning")) {
			t.Errorf("dynamo %s: exit %d, want %d and %q\n%s%s", step.command, code, step.code, step.says, out, errs)
		}
	}
}
