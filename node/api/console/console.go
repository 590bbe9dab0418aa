// Package console embeds the web console, which package api serves. It consists of plain HTML, CSS
// and ES modules in the directory files, without a build step. Start with [Files].
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"sync"
)

//go:embed files
var files embed.FS

// Policy is the console's Content-Security-Policy. It forbids external resources. Trusted Types
// make any use of innerHTML an error, so stored text is never parsed as HTML.
const Policy = "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// index is served at the root.
const index = "index.html"

// File is one file of the console, ready to be sent.
type File struct {
	// Path is the URL path. The index page has "/".
	Path        string
	ContentType string
	Plain       Body
	// Gzip compresses the file on first use, because most processes never serve it.
	Gzip func() (Body, error)
}

// Body is a file in one encoding. Each encoding has its own ETag, so caches cannot confuse them.
type Body struct {
	Bytes []byte
	ETag  string
	// Encoding is the Content-Encoding, empty for none.
	Encoding string
}

// Files returns all files of the console.
func Files() ([]File, error) {
	entries, err := fs.ReadDir(files, "files")
	if err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}
	out := make([]File, 0, len(entries))
	for _, e := range entries {
		f, err := load(e.Name())
		if err != nil {
			return nil, fmt.Errorf("console: %s: %w", e.Name(), err)
		}
		out = append(out, f)
	}
	return out, nil
}

func load(name string) (File, error) {
	f := File{Path: "/" + name, ContentType: contentType(name)}
	if name == index {
		f.Path = "/"
	}
	if f.ContentType == "" {
		return f, errors.New("no content type for this extension")
	}
	b, err := files.ReadFile("files/" + name)
	f.Plain = bodyOf(b, "")
	f.Gzip = sync.OnceValues(func() (Body, error) {
		packed, err := compress(b)
		return bodyOf(packed, "gzip"), err
	})
	return f, err
}

// contentType avoids package mime, whose results depend on the machine.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return ""
}

func compress(b []byte) ([]byte, error) {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if _, err := w.Write(b); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func bodyOf(b []byte, encoding string) Body {
	sum := sha256.Sum256(b)
	return Body{Bytes: b, ETag: `"` + hex.EncodeToString(sum[:12]) + `"`, Encoding: encoding}
}
