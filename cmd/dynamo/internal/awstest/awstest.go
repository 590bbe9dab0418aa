// Package awstest isolates tests from the AWS settings of the machine.
package awstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Isolate clears the AWS variables, hides the user's profiles and disables the instance metadata
// service for the rest of the test. It then sets the given variables, each as NAME=VALUE.
func Isolate(t *testing.T, variables ...string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	absent := filepath.Join(t.TempDir(), "absent")
	t.Setenv("AWS_CONFIG_FILE", absent)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", absent)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	// These keep requests on loopback even if the code under test ignores the variable above.
	for _, name := range []string{"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL"} {
		t.Setenv(name, "http://127.0.0.1:0")
	}
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		t.Setenv(name, value)
	}
}
