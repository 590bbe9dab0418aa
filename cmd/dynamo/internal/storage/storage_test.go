package storage

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/cmd/dynamo/internal/awstest"
	"dynamo/internal/assert"
)

// These tests use mock servers. TestBackupToS3 in cmd/dynamo uses a real one.

const content = "0123456789"

func useKeys(t *testing.T, variables ...string) {
	awstest.Isolate(t, append(variables, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret")...)
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func open(t *testing.T, endpoint string, retryFor time.Duration) Storage {
	t.Helper()
	s, err := Open(t.Context(), "s3://bucket/a/b/", S3Options{endpoint, retryFor})
	assert.OK(t, err)
	return s
}

// serveFile answers as a bucket with one file.
func serveFile(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == "DELETE":
		w.WriteHeader(http.StatusNoContent)
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult><Contents><Key>a/b/dir/file</Key><Size>10</Size></Contents></ListBucketResult>")
	case r.Method == "GET":
		http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(content))
	}
}

func writeFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "file")
	assert.OK(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

func TestUploadWithoutChecksumTrailers(t *testing.T) {
	useKeys(t)
	data := bytes.Repeat([]byte("x"), 17<<20) // above the client's threshold for multipart uploads
	endpoint := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.RequestURI != "/bucket/a/b/file" || !bytes.Equal(body, data) || r.Header.Get("X-Amz-Trailer") != "" || r.Header.Get("Content-MD5") == "" {
			t.Errorf("%s %s with %d bytes: %v", r.Method, r.RequestURI, len(body), r.Header)
		}
	})
	assert.OK(t, open(t, endpoint, 0).Put(t.Context(), "file", data))
}

func TestOpenRejects(t *testing.T) {
	awstest.Isolate(t)
	for location, want := range map[string]string{
		"s3://bucket": "AWS_ACCESS_KEY_ID", "s3://": "bucket is missing", "gs://bucket": "neither", "": "neither", "dir": "--s3-endpoint",
		"s3:/bucket": "neither", "S3:bucket": "neither", "s3://a b": "invalid characters",
	} {
		_, err := Open(t.Context(), location, S3Options{Endpoint: "http://127.0.0.1:0"})
		expectError(t, err, want)
	}
}

func TestCallsOutlastOutage(t *testing.T) {
	useKeys(t)
	for name, call := range map[string]func(Storage) error{
		"put":    func(s Storage) error { return s.Put(t.Context(), "file", []byte(content)) },
		"delete": func(s Storage) error { return s.Delete(t.Context(), "file") },
		"read":   func(s Storage) error { _, err := s.Read(t.Context(), "file", 1, 2); return err },
		"list":   func(s Storage) error { _, err := s.List(t.Context(), "dir"); return err },
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) <= 4 {
					w.WriteHeader(http.StatusServiceUnavailable)
				} else {
					serveFile(w, r)
				}
			})
			expectError(t, call(open(t, endpoint, 0)), "--retry-for")
			if err := call(open(t, endpoint, time.Hour)); err != nil {
				t.Error(err)
			}
		})
	}
}

// shortWriter ends the connection after three bytes of the body.
type shortWriter struct{ http.ResponseWriter }

func (w shortWriter) Write(b []byte) (int, error) {
	n, _ := w.ResponseWriter.Write(b[:min(len(b), 3)])
	return n, io.ErrShortWrite
}

func TestBrokenDownloadContinues(t *testing.T) {
	useKeys(t)
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) { serveFile(shortWriter{w}, r) })
	if got, err := open(t, endpoint, time.Hour).Read(t.Context(), "file", 1, 8); string(got) != content[1:9] || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

// A retry of any of these would make the test time out.
func TestPermanentErrors(t *testing.T) {
	useKeys(t)
	withRange := func(value string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("Range", value)
			serveFile(w, r)
		}
	}
	withStatus := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
	}
	for _, c := range []struct {
		handler http.HandlerFunc
		want    string
	}{
		{withRange(""), "does not honor the Range header"},
		{withRange("bytes=0-1"), "does not honor the Range header"},
		{withStatus(http.StatusForbidden), "Access Denied"},
		{withStatus(http.StatusNotFound), "does not exist"},
		{func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<Error><Code>AuthorizationHeaderMalformed</Code><Message>unexpected scope</Message><Region>garage</Region></Error>")
		}, `unexpected scope; set AWS_REGION to "garage"`},
	} {
		_, err := open(t, serve(t, c.handler), time.Hour).Read(t.Context(), "file", 1, 2)
		expectError(t, err, c.want)
		if errors.Is(err, fs.ErrNotExist) != (c.want == "does not exist") {
			t.Errorf("%v: wrong result for fs.ErrNotExist", err)
		}
	}
}

func TestPrivateCA(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(serveFile))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	useKeys(t)
	expectError(t, open(t, server.URL, time.Hour).Delete(t.Context(), "file"), "set AWS_CA_BUNDLE")

	useKeys(t, "AWS_CA_BUNDLE="+writeFile(t, "not PEM"))
	_, err := Open(t.Context(), "s3://bucket", S3Options{Endpoint: server.URL})
	expectError(t, err, "no certificate")

	useKeys(t, "AWS_CA_BUNDLE="+writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))))
	if err := open(t, server.URL, 0).Delete(t.Context(), "file"); err != nil {
		t.Error(err)
	}
}

func TestRegion(t *testing.T) {
	for _, c := range []struct{ host, variable, want string }{
		{"s3.amazonaws.com", "", ""},
		{"s3.eu-central-1.amazonaws.com", "", ""},
		{"s3.amazonaws.com", "eu-west-1", "eu-west-1"},
		{"s3.example.com", "", "us-east-1"},
	} {
		awstest.Isolate(t, "AWS_REGION="+c.variable)
		if got := region(&url.URL{Host: c.host}); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// serveCredentials plays the token service, a container agent and the instance metadata service.
func serveCredentials(w http.ResponseWriter, r *http.Request) {
	const role = `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}`
	switch path := r.URL.Path; {
	case r.PostFormValue("WebIdentityToken") == "jwt":
		fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
<Credentials><AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>
</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)
	case path == "/container" && r.Header.Get("Authorization") == "jwt":
		fmt.Fprintf(w, role, "container")
	case path == "/latest/api/token", path == "/latest/meta-data/iam/security-credentials/":
		fmt.Fprint(w, "name")
	case path == "/latest/meta-data/iam/security-credentials/name":
		fmt.Fprintf(w, role, "instance")
	default:
		w.WriteHeader(http.StatusForbidden)
	}
}

func TestCredentialChain(t *testing.T) {
	provider, token := serve(t, serveCredentials), writeFile(t, "jwt")
	// The bucket refuses each request with the access key that signed it.
	endpoint := serve(t, func(w http.ResponseWriter, r *http.Request) {
		key, _, _ := strings.Cut(r.Header.Get("Authorization"), "/")
		http.Error(w, key+";", http.StatusBadRequest)
	})
	profiles := writeFile(t, "[default]\naws_access_key_id=default\naws_secret_access_key=s\n[other]\naws_access_key_id=other\naws_secret_access_key=s\n")
	// Each step adds variables, which take precedence over the earlier ones.
	var variables []string
	for _, step := range []struct {
		add  []string
		want string
	}{
		{[]string{"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + provider}, "AWS_EC2_METADATA_DISABLED is set"},
		{[]string{"AWS_EC2_METADATA_DISABLED=false", "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + endpoint}, "found no credentials"},
		{[]string{"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + provider + "/"}, "=instance;"},
		{[]string{"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + provider + "/container"}, "get container credentials: 403"},
		{[]string{"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token}, "=container;"},
		{[]string{"AWS_SHARED_CREDENTIALS_FILE=" + profiles}, "=default;"},
		{[]string{"AWS_PROFILE=misspelled"}, "AWS_PROFILE misspelled"},
		{[]string{"AWS_PROFILE=other"}, "=other;"},
		{[]string{"AWS_ENDPOINT_URL_STS=" + provider, "AWS_WEB_IDENTITY_TOKEN_FILE=" + token + "-absent"}, "get web identity credentials"},
		{[]string{"AWS_WEB_IDENTITY_TOKEN_FILE=" + token, "AWS_ROLE_ARN=role"}, "=web;"},
		{[]string{"AWS_ACCESS_KEY_ID=env"}, "must be set together"},
		{[]string{"AWS_SECRET_ACCESS_KEY=s"}, "=env;"},
	} {
		variables = append(variables, step.add...)
		awstest.Isolate(t, variables...)
		s, err := Open(t.Context(), "s3://bucket", S3Options{Endpoint: endpoint})
		if err == nil {
			_, err = s.Read(t.Context(), "file", 0, 1)
		}
		expectError(t, err, step.want)
	}
}
