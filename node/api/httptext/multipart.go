package httptext

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"strings"

	"dynamo/node/base/excerpt"
)

// IsMultipart reports whether a Content-Type is multipart/form-data or multipart/mixed.
func IsMultipart(contentType string) bool {
	m := MediaType(contentType)
	return m == "multipart/form-data" || m == "multipart/mixed"
}

// Parts holds the parts of a resolver upload. They do not alias the request body.
type Parts struct {
	Module, Config []byte
	// Media is the declared media type of Module.
	Media string
	// Samples are values for the law check, in their order.
	Samples [][]byte
	// Operations are sample operations for the law check.
	Operations []Part
}

// Part is the body of one part and its content type.
type Part struct {
	Body        []byte
	ContentType string
}

// ModuleParts parses a multipart upload: one part "module", an optional part "config", and up to
// maxSamples parts each of "sample" and "operation".
func ModuleParts(contentType string, body []byte, maxSamples int) (Parts, error) {
	_, params, err := mime.ParseMediaType(contentType)
	if err != nil {
		return Parts{}, fmt.Errorf("Content-Type: %w", err)
	}
	r := multipart.NewReader(bytes.NewReader(body), params["boundary"])
	var out Parts
	for {
		p, err := r.NextRawPart()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return Parts{}, fmt.Errorf("multipart body: %w", err)
		}
		content, err := io.ReadAll(p)
		if err != nil {
			return Parts{}, fmt.Errorf("multipart body: %w", err)
		}
		name := p.FormName()
		if name == "" {
			name = nameOf(p.Header.Get("Content-Disposition"))
		}
		switch {
		case name == "module" && out.Module == nil:
			out.Module, out.Media = content, MediaType(p.Header.Get("Content-Type"))
		case name == "config" && out.Config == nil:
			out.Config = content
		case name == "sample" && len(out.Samples) == maxSamples, name == "operation" && len(out.Operations) == maxSamples:
			return Parts{}, fmt.Errorf("more than %d parts named %s", maxSamples, name)
		case name == "sample":
			out.Samples = append(out.Samples, content)
		case name == "operation":
			out.Operations = append(out.Operations, Part{content, p.Header.Get("Content-Type")})
		default:
			return Parts{}, fmt.Errorf("a part named %q: expected one part module, at most one config, and otherwise sample or operation", excerpt.Of(name))
		}
	}
	if len(out.Module) == 0 {
		return Parts{}, errors.New("no part named module, or an empty one")
	}
	return out, nil
}

// nameOf returns the name parameter of a Content-Disposition of any type.
func nameOf(disposition string) string {
	_, params, err := mime.ParseMediaType(disposition)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(params["name"])
}
