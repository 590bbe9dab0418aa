package storage

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/awstest"
	"dynamo/internal/assert"
)

func TestProfiles(t *testing.T) {
	container := serve(t, serveCredentials) + "/container"
	// The bucket refuses each request with the access key that signed it.
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		key, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
		http.Error(w, key+";", http.StatusBadRequest)
	})
	home := t.TempDir() // it has no SSO token, so no portal is asked
	t.Setenv("HOME", home)
	script := func(name, body string) string {
		path := filepath.Join(home, name)
		assert.OK(t, os.WriteFile(path, []byte("#!/bin/sh\n"+body+"\n"), 0o700))
		return path
	}
	const printKey = `echo '{"Version":1,"AccessKeyId":"'"${1:-process}"'","SecretAccessKey":"s"}'`
	plain, spaced := script("plain", printKey), script("with space", printKey)
	for config, want := range map[string]string{
		"":                                     "=container;",
		"[default]\nregion = eu-central-1":     "=container;",
		"[default]\ns3 =\n  max_bandwidth = 1": "=container;",
		"[profile other]\nrole_arn = r":        "=container;",

		"[default]\ncredential_process = " + plain:                                    "=process;",
		"[profile default]\ncredential_process = " + plain + " argument":              "=argument;",
		fmt.Sprintf("[default]\ncredential_process = %q", spaced):                     "=process;",
		fmt.Sprintf("[default]\ncredential_process = %q \"a#b\" # a comment", spaced): "=a#b;",

		"[default]\ncredential_process = " + script("fails", "echo log in >&2; exit 3"): `the default AWS profile: credential_process: exit status 3: "log in"`,
		"[default]\ncredential_process = " + script("silent", ""):                       "not JSON with AccessKeyId",
		"[default]\ncredential_process = " + filepath.Join(home, "absent"):              "no such file",

		"[default]\nsso_start_url = u\nsso_account_id = 1\nsso_role_name = r": "aws sso login",
		"[default]\naws_access_key_id = k":                                    "must both be set",
		"[default]\nrole_arn = r\nsource_profile = other":                     "role_arn",
		"[default\n": "not a valid INI file",
	} {
		awstest.Isolate(t, "AWS_CONFIG_FILE="+writeFile(t, config),
			"AWS_CONTAINER_CREDENTIALS_FULL_URI="+container, "AWS_CONTAINER_AUTHORIZATION_TOKEN=jwt")
		s, err := Open(t.Context(), "s3://bucket", S3Options{Endpoint: endpoint})
		if err == nil {
			_, err = s.Read(t.Context(), "file", 0, 1)
		}
		expectError(t, err, want)
	}
}

func TestSplitCommand(t *testing.T) {
	for command, want := range map[string][]string{
		`a`:                     {"a"},
		` a  "b c"d 'e "f' "" `: {"a", "b cd", `e "f`, ""},
		`a\ b "c\"\d" '\'`:      {"a b", `c"\d`, `\`},
		`a "b`:                  nil,
		`a\`:                    nil,
		` `:                     nil,
	} {
		if got, err := splitCommand(command); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: got %q, %v; want %q", command, got, err, want)
		}
	}
}
