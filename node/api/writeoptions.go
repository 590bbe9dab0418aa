package api

import (
	"strconv"
	"strings"
	"time"

	"dynamo/node/api/httptext"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// Headers of a write that other code refers to. A new one needs no constant.
const (
	headerIdempotencyKey = "Idempotency-Key"
	headerRetryAge       = "X-Dynamo-Retry-Age"
	headerIfGone         = "X-Dynamo-If-Gone"
	headerReplace        = "X-Dynamo-Replace"
)

// WriteKinds is a set of kinds of write.
type WriteKinds uint8

// The kinds of write. KindOperation includes patches and change documents. KindBatch is a batch as a whole, whose
// headers apply to all of its lines.
const (
	KindPut WriteKinds = 1 << iota
	KindDelete
	KindOperation
	KindBatch
)

// OptionType is the type of a write option's header.
type OptionType int

// The types of write options. False and an empty list mean the same as no option.
const (
	OptionText OptionType = iota
	OptionInteger
	OptionBoolean
	OptionList
	OptionMap // a header for each name, whose prefix is WriteOption.Header
)

// WriteOption describes one option of a write. The parsing of headers and batch lines, CORS and the OpenAPI
// description follow from it, and tests/clients compares the clients with it.
type WriteOption struct {
	// Header carries the option for Kinds. It is empty if only batch lines have the option.
	Header string
	Kinds  WriteKinds
	// Field names the field of schema.BatchLine that carries the option for LineKinds. It may be empty.
	Field       string
	LineKinds   WriteKinds
	Type        OptionType
	Description string
	// Internal, if not empty, is the reason why the clients need not offer the option.
	Internal string

	// set validates the option and adds it to w, which has the options of the earlier rows. If it is nil, another row
	// reads the option.
	set func(w *coordinator.WriteRequest, g givenOption) error
	// Any other kind of write is refused, unless it is in ignoredBy. refusal and lineRefusal replace the default messages.
	ignoredBy            WriteKinds
	refusal, lineRefusal string
	// fieldIndex is the position of Field in schema.BatchLine.
	fieldIndex int
}

// WriteOptions returns all options of a write, in the order in which they are parsed.
func WriteOptions() []WriteOption {
	const (
		all          = KindPut | KindDelete | KindOperation
		withValue    = KindPut | KindOperation
		setByUpdate  = "only update knows the attributes that it has read, and sets the header itself"
		noConditions = "{op} takes no if_match or if_none_match"
		noAttributes = "{op} takes no ttl, expires or meta"
	)
	return withFieldIndexes([]WriteOption{
		{
			Header: headerContext, Kinds: all, Field: "context", LineKinds: all, set: setContext,
			Description: "The context of the response that this write is based on. Under lww it is a condition, unless the write is a replacement, or its W is local or below a majority.",
			lineRefusal: noValueInLine,
		},
		{
			Header: headerIdempotencyKey, Kinds: all | KindBatch, Field: "idempotency_key", LineKinds: all, set: setIdempotencyKey,
			Description: "Identifies the retries of a write: 1 to 128 printable ASCII characters, such as a UUID. Another write under a used key gets 422. With a signed token, it belongs to the user, unless it has the form dynamo-device:SECRET/NUMBER.",
		},
		{
			Header: headerRetryAge, Kinds: all | KindBatch, Type: OptionInteger, set: setRetryAge,
			Description: "In a retry, the seconds since the first attempt. Beyond the horizon, the write is recognized or gets 409 retry_too_late.",
		},
		{
			Header: headerIfMatch, Kinds: all, Field: "if_match", LineKinds: all, set: setIfMatch,
			Description: "One or more ETags, of which the key must have one, or * to require existence. Of the writes that name one ETag, at most one takes effect.",
			lineRefusal: noConditions,
		},
		{
			Header: headerIfNoneMatch, Kinds: all, Field: "if_none_match", LineKinds: all, set: setIfNoneMatch,
			Description: "In a read, an ETag. In a write, * to require absence. Of the writes that find a key absent, at most one takes effect.",
			lineRefusal: noConditions,
		},
		{
			Header: headerIfGone, Kinds: withValue, Field: "if_gone", LineKinds: KindOperation, set: setIfGone,
			Description: "What happens to a PUT if the value of its context has been deleted or replaced, or has expired: refuse or mark. With refuse, an operation on a key without a value gets 412.",
			refusal:     misplacedIfGone, lineRefusal: "if_gone applies only to an update",
		},
		{
			Header: headerReplace, Kinds: KindPut, Field: "replace", LineKinds: KindPut, Type: OptionBoolean, set: setReplace,
			Description: "Makes a PUT with a context or a condition a replacement. Concurrent replacements and deletes do not add up. Under lww, it overwrites changes since its context.",
			refusal:     headerReplace + " applies only to PUT", lineRefusal: misplacedReplace,
		},
		{
			Header: headerTTL, Kinds: withValue, Field: "ttl", LineKinds: withValue, set: setTTL,
			Description: "The value's lifetime: seconds, a duration such as 30m, or 0 for no expiry.",
			ignoredBy:   KindDelete, lineRefusal: noAttributes,
		},
		{
			Field: "expires", LineKinds: withValue, set: setExpires,
			Description: "The value's deadline in RFC 3339, in place of ttl.",
			lineRefusal: noAttributes,
		},
		{
			Header: headerMetaPrefix, Kinds: withValue, Field: "meta", LineKinds: withValue, Type: OptionMap, set: setMetadata,
			Description: "The value's metadata.",
			ignoredBy:   KindDelete, lineRefusal: noAttributes,
		},
		{
			Header: headerKeep, Kinds: KindPut, Type: OptionList, set: setKeep,
			Description: "The attributes that a PUT takes from the value that it replaces: ttl, meta or both. If they are unknown, it gets 503.",
			Internal:    setByUpdate,
			ignoredBy:   KindDelete, refusal: headerKeep + " applies only to PUT; an operation keeps the deadline and the metadata by default",
		},
		{
			Header: headerKeepSent, Kinds: KindPut, Type: OptionBoolean, // setKeep reads it
			Description: "Indicates that the PUT has the deadline (ttl=SECONDS) and the metadata that its client has read, if there were any.",
			Internal:    setByUpdate,
		},
	})
}

// Messages that are used in two places.
const (
	noValueInLine    = "{op} takes no value or content type, and get also takes no context"
	misplacedIfGone  = headerIfGone + " applies only to an operation, or to a PUT with the " + headerContext + " of a read"
	misplacedReplace = "replace applies only to a put with the context of a read, or with a condition"
)

func setContext(w *coordinator.WriteRequest, g givenOption) error {
	if g.isRepeated {
		return &problem.Error{Code: problem.BadContext, Detail: g.name + " is given more than once"}
	}
	w.Token = g.text
	return nil
}

func setIdempotencyKey(w *coordinator.WriteRequest, g givenOption) error {
	key, ok := g.text, true
	if g.line == nil {
		key, ok = httptext.Unquote(g.text)
	}
	switch {
	case g.isRepeated:
		return badRequest("%s is given more than once", g.name)
	case !ok:
		return badRequest("%s starts with a quote, but is not one quoted string", g.name)
	case key == "" || len(key) > kv.MaxIdempotencyKeyBytes || !httptext.IsPrintable(key):
		return badRequest("%s must be 1 to %d printable ASCII characters", g.name, kv.MaxIdempotencyKeyBytes)
	}
	w.IdempotencyKey = key
	return nil
}

func setRetryAge(w *coordinator.WriteRequest, g givenOption) error {
	if g.text == "" || strings.Trim(g.text, "0123456789") != "" {
		return badRequest("%s must be one whole number: the seconds since the first attempt", g.name)
	}
	seconds, _ := strconv.ParseUint(g.text, 10, 32) // a larger number becomes the maximum, which is beyond any horizon
	w.RetryAge, w.StatesAge = time.Duration(seconds)*time.Second, true
	return nil
}

func setIfMatch(w *coordinator.WriteRequest, g givenOption) error {
	if g.text == "*" {
		w.IfMatch = g.text
		return nil
	}
	// Compressing proxies weaken the ETag, but it still identifies the same versions.
	tags, ok := httptext.ParseETags(g.text)
	switch {
	case !ok:
		return badRequest(`If-Match must be "*" or a list of ETags, quotes included`)
	case len(tags) == 1:
		w.IfMatch = tags[0]
	default:
		w.IfMatchAny = tags
	}
	return nil
}

func setIfNoneMatch(w *coordinator.WriteRequest, g givenOption) error {
	if g.text != "*" {
		return badRequest("If-None-Match of a write can only be *")
	}
	w.IfNoneMatch = true
	return nil
}

// hasCondition reports whether w has If-Match or If-None-Match.
func hasCondition(w *coordinator.WriteRequest) bool {
	return w.IfMatch != "" || len(w.IfMatchAny) > 0 || w.IfNoneMatch
}

func setIfGone(w *coordinator.WriteRequest, g givenOption) error {
	action := strings.ToLower(g.text)
	switch isOperation := g.kind == KindOperation; {
	case isOperation && action != "refuse":
		return badRequest("%s of an operation must be refuse, not %.64q", headerIfGone, g.text)
	case isOperation && w.IfNoneMatch:
		return badRequest("%s requires a value and If-None-Match requires none; send one of them", headerIfGone)
	case isOperation:
		w.RefuseIfGone = !hasCondition(w) // If-Match requires a value too
	case action != "refuse" && action != "mark":
		return badRequest("%s must be refuse or mark, not %.64q", headerIfGone, action)
	case w.Token == "":
		return badRequest(misplacedIfGone)
	default:
		// A retry is only marked, because a refusal would leave its client without an answer about the earlier attempts.
		w.RefuseIfGone = action == "refuse" && !g.request.hasHeader(headerRetryAge)
		w.MarkIfGone = !w.RefuseIfGone
	}
	return nil
}

// setReplace makes w a replacement, which takes the place of what its context or its condition names.
func setReplace(w *coordinator.WriteRequest, g givenOption) error {
	switch {
	case w.Token != "" || hasCondition(w):
		w.Replace = true
		return nil
	case g.line != nil:
		return badRequest(misplacedReplace)
	}
	return badRequest("%s needs the %s of a read, or a condition", headerReplace, headerContext)
}
