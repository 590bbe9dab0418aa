package storage

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestBackupToS3 in cmd/dynamo uses a real server.
func TestUploadWithoutChecksumTrailers(t *testing.T) {
	data := bytes.Repeat([]byte("x"), 17<<20) // above the client's threshold for multipart uploads
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.RequestURI != "/bucket/a/b/file" || !bytes.Equal(body, data) || r.Header.Get("X-Amz-Trailer") != "" || r.Header.Get("Content-MD5") == "" {
			t.Errorf("%s %s with %d bytes: %v", r.Method, r.RequestURI, len(body), r.Header)
		}
	}))
	defer server.Close()
	s, err := Open("s3://bucket/a/b/", server.URL, func(string) string { return "test" })
	if err == nil {
		err = s.Put(t.Context(), "file", data)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestOpenRejects(t *testing.T) {
	for location, want := range map[string]string{
		"s3://bucket": "AWS_ACCESS_KEY_ID", "s3://": "bucket is missing", "gs://bucket": "neither", "": "neither", "dir": "--s3-endpoint",
		"s3:/bucket": "neither", "S3:bucket": "neither",
	} {
		if _, err := Open(location, "http://127.0.0.1", func(string) string { return "" }); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", location, err, want)
		}
	}
}
