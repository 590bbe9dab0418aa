package client

import (
	"bytes"
	"cmp"
	"errors"
	"mime"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"slices"

	"dynamo/node/schema"
)

// Upload is a new version of a resolver. Set exactly one of Rules, Script, Module and Builtin.
type Upload struct {
	// Rules are merge rules in YAML or JSON.
	Rules []byte
	// Script is a JavaScript module.
	Script []byte
	// Module is a WebAssembly module, and Config its optional configuration.
	Module, Config []byte
	// Builtin names a built-in resolver, such as "cart". It takes no Config, Samples or Operations.
	Builtin string
	// Name is the name of the resolver's file. It is optional, and appears in the resolver's history.
	Name string
	// Samples and Operations are additional inputs for the law check. They are not stored.
	Samples    [][]byte
	Operations []schema.SampleOperation
	// Check is schema.CheckStrict, which is the default, or another mode of the law check.
	Check string
	// Candidate stores the resolver for a shadow test or a promotion, and keeps the active version.
	Candidate bool
	// Retry compiles a module that exceeded the compiler's limits before.
	Retry bool
}

// Request returns the request that Client.UploadResolver sends, for callers that need the raw response.
func (u Upload) Request(keyspace string) (Request, error) {
	r := resolverRequest(http.MethodPut, keyspace).withParameter("check", u.Check).withParameter("builtin", u.Builtin)
	if u.Candidate {
		r.Query.Set("activate", "false")
	}
	if u.Retry {
		r.Query.Set("retry", "true")
	}
	sources := slices.DeleteFunc([]part{
		{"module", "application/yaml", u.Rules},
		{"module", "text/javascript", u.Script},
		{"module", "application/wasm", u.Module},
	}, func(p part) bool { return p.content == nil })
	extras := u.extraParts()
	switch {
	case u.Builtin != "" && len(sources)+len(extras) == 0:
		return r, nil
	case u.Builtin != "":
		return Request{}, errors.New("the upload of a built-in resolver takes no other source, configuration or samples")
	case len(sources) != 1:
		return Request{}, errors.New("an upload needs exactly one source: rules, a script, a module or the name of a built-in resolver")
	case len(extras) == 0:
		r.Header, r.Body = u.header(sources[0].contentType), sources[0].content
		return r, nil
	}
	body, contentType, err := encodeForm(append(sources, extras...))
	r.Header, r.Body = u.header(contentType), body
	return r, err
}

func (u Upload) header(contentType string) http.Header {
	h := http.Header{"Content-Type": {contentType}}
	if u.Name != "" {
		h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": u.Name}))
	}
	return h
}

// part is a part of a multipart form.
type part struct {
	name, contentType string
	content           []byte
}

func (u Upload) extraParts() (parts []part) {
	if len(u.Config) > 0 {
		parts = append(parts, part{"config", "application/octet-stream", u.Config})
	}
	for _, s := range u.Samples {
		parts = append(parts, part{"sample", "application/octet-stream", s})
	}
	for _, op := range u.Operations {
		parts = append(parts, part{"operation", cmp.Or(op.ContentType, "application/json"), op.Body})
	}
	return parts
}

func encodeForm(parts []part) (body []byte, contentType string, err error) {
	var b bytes.Buffer
	form := multipart.NewWriter(&b)
	for _, p := range parts {
		header := http.Header{"Content-Disposition": {multipart.FileContentDisposition(p.name, p.name)}, "Content-Type": {p.contentType}}
		if err := checkHeader(header); err != nil {
			return nil, "", err
		}
		w, err := form.CreatePart(textproto.MIMEHeader(header))
		if err == nil {
			_, err = w.Write(p.content)
		}
		if err != nil {
			return nil, "", err
		}
	}
	err = form.Close()
	return b.Bytes(), form.FormDataContentType(), err
}
