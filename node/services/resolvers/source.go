package resolvers

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// Media types of resolvers that are uploaded as source text instead of WebAssembly.
const (
	MediaYAML       = "application/yaml"
	MediaJSON       = "application/json"
	MediaJavaScript = "text/javascript"
)

// rulesModule is the built-in resolver that takes merge rules as its configuration.
const rulesModule = "json-merge"

// MediaOf returns the media type for a resolver's file name, or "" for WebAssembly.
func MediaOf(file string) string {
	switch strings.ToLower(filepath.Ext(file)) {
	case ".yaml", ".yml":
		return MediaYAML
	case ".json":
		return MediaJSON
	case ".js", ".mjs":
		return MediaJavaScript
	}
	return ""
}

// Engines provides the modules that interpret merge rules and scripts. The source text becomes the
// module's configuration.
type Engines struct {
	// Builtins looks up a built-in resolver by name.
	Builtins func(name string) ([]byte, bool)
	// JavaScript returns the JavaScript engine. If it is nil, scripts are unsupported.
	JavaScript func() ([]byte, error)
}

// Translate converts a resolver of the given media type to a module and its configuration.
// WebAssembly and its configuration are returned unchanged. file is used in error messages.
func (e Engines) Translate(media, file string, text, configuration []byte) (module, _ []byte, err error) {
	switch {
	case isRules(media):
		if text, err = config.Rules(file, text); err == nil {
			module, err = e.rules()
		}
	case isScript(media):
		if len(bytes.TrimSpace(text)) == 0 {
			return nil, nil, errors.New("the script is empty")
		}
		module, err = e.javascript()
	default:
		return text, configuration, nil
	}
	if err == nil && len(configuration) > 0 {
		err = errors.New("a configuration belongs to a WebAssembly module; merge rules and scripts take none")
	}
	return module, text, err
}

func isRules(media string) bool {
	return slices.Contains([]string{MediaYAML, MediaJSON, "text/yaml", "application/x-yaml", "text/x-yaml"}, media)
}

func isScript(media string) bool {
	return slices.Contains([]string{MediaJavaScript, "application/javascript", "application/x-javascript"}, media)
}

func (e Engines) rules() ([]byte, error) {
	if module, ok := e.Builtins(rulesModule); ok {
		return module, nil
	}
	return nil, fmt.Errorf("this binary was built without builtin:%s, which merge rules require", rulesModule)
}

func (e Engines) javascript() ([]byte, error) {
	if e.JavaScript == nil {
		return nil, errors.New("this binary does not support JavaScript")
	}
	return e.JavaScript()
}

// translate applies Engines.Translate to an upload in place.
func (r *Resolvers) translate(u *schema.Upload) (err error) {
	e := Engines{r.settings.Builtins, r.settings.JavaScript}
	if u.Module, u.Config, err = e.Translate(u.Media, "rules", u.Module, u.Config); err != nil {
		return &problem.Error{Code: problem.ResolverInvalid, Detail: err.Error(), Err: err}
	}
	return nil
}

// notActivated ends the message of an upload that check=warn would accept.
const notActivated = "; the resolver was not activated (check=warn activates it anyway)"

// scriptFailure describes how a script failed on all inputs of some kind, or returns "". Scripts
// are not compiled, so such a failure is often the only sign of a typo. It always returns "" for a
// WebAssembly module, for which the same result only makes the check untested or inconclusive.
func scriptFailure(media string, check schema.ResolverCheck) string {
	switch {
	case !isScript(media):
		return ""
	case check.Outcome == schema.OutcomeUntested && check.Failed > 0:
		return check.Detail
	}
	return check.AlwaysFails
}

// Rejection returns the reason why a strict upload would reject a resolver with this report, or "".
func Rejection(media string, r laws.Report) string {
	if r.Outcome == laws.Unlawful {
		return "the resolver breaks a merge law: " + r.Violation.String()
	}
	return scriptFailure(media, checkResult(r))
}

// checkScript rejects a script that always fails, and warns about one that had nothing to merge.
func checkScript(u schema.Upload, check schema.ResolverCheck) (warning string, err error) {
	switch failure := scriptFailure(u.Media, check); {
	case !isScript(u.Media) || u.Check == schema.CheckOff:
		return "", nil
	case failure == "" && check.Outcome == schema.OutcomeUntested:
		return "the script has not merged anything yet: export samples with at least two values, so that it is tested at each upload", nil
	case failure == "" || u.Check == schema.CheckWarn:
		return failure, nil
	default:
		return "", &problem.Error{Code: problem.ResolverInvalid, Detail: failure + notActivated}
	}
}

// withContentTypeHint extends err if source text was uploaded as WebAssembly.
func withContentTypeHint(err error, module []byte) error {
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || resolver.CodeOf(e.Err) != resolver.CodeMalformed {
		return err
	}
	isText := !bytes.HasPrefix(module, []byte("\x00asm")) && utf8.Valid(module)
	if !isText {
		return err
	}
	e.Detail += fmt.Sprintf("; set the content type to %s for a script, %s for merge rules", MediaJavaScript, MediaYAML)
	return e
}
