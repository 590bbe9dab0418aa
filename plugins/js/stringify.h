// stringify.h replaces JSON.stringify with a function that returns one text for equal data.
//
// order.h makes the arguments agree with each other. But a script also compares them with objects that it builds,
// such as { id: op.id, by: op.by } or { ...defaults, ...older }, and those have its own order. Sorting every text
// would change the ones that it stores or hashes. So the first text of some data is the usual one, and a later
// call with equal data returns that text again.
//
// This file is part of engine.c.

// known_text is a result of JSON.stringify. Its key is that text after order_fields.
typedef struct known_text {
	struct known_text *children[2];
	uint64_t hash;
	text key, first;
} known_text;

// known_texts is a tree that branches on the bits of the hash. It has the texts of one call, and those from loading
// the script, which may keep them in variables.
static known_text *known_texts;

// unifies_texts is false while the script sees values as their clients wrote them.
static bool unifies_texts;

static value original_stringify;

static uint64_t hash_of(text t) {
	const uint64_t odd = 0x9e3779b97f4a7c15;
	uint64_t hash = t.size;
	for (; t.size >= 8; t.at += 8, t.size -= 8)
		hash = __builtin_rotateleft64(hash ^ load_word(t.at), 29) * odd;
	for (; t.size; t.at++, t.size--)
		hash = (hash ^ *t.at) * odd;
	return hash;
}

static text duplicate(text t) {
	char *copy = checked_allocate(t.size);
	if (copy)
		__builtin_memcpy(copy, t.at, t.size);
	return (text){copy, copy ? t.size : 0};
}

// first_text returns the first JSON text with the data and the indentation of t.
static text first_text(text t) {
	text key = scratch_copy(t);
	ordering o = order_fields((char *)key.at, key.size);
	if (!o.has_choice)
		return t;
	uint64_t hash = hash_of(key);
	known_text **place = &known_texts;
	for (uint64_t path = hash; *place; place = &(*place)->children[path >> 63], path <<= 1)
		if ((*place)->hash == hash && equal((*place)->key, key))
			return (*place)->first;
	key = duplicate(key);
	if ((*place = checked_allocate(sizeof **place)))
		**place = (known_text){.hash = hash, .key = key, .first = o.has_changed ? duplicate(t) : key};
	return t;
}

static value stringify(context *ctx, value this, int count, value *arguments) {
	value result = call(js, original_stringify, this, count, arguments);
	bool has_own_order = is_array(arguments[1]); // a list of names
	if (!unifies_texts || has_own_order || tag(arguments[0]) != TAG_OBJECT || (tag(result) != TAG_STRING && tag(result) != TAG_ROPE))
		return result;
	text t = text_of(result);
	if (failed())
		return result;
	text first = first_text(t);
	if (first.at != t.at && !equal(first, t)) {
		free_value(js, result);
		result = new_string(js, first.at, first.size);
	}
	free_text(js, t.at);
	return result;
}

// The prelude's unifyTexts(on) sets unifies_texts, and returns its previous value.
static value unify_texts(context *ctx, value this, int count, value *arguments) {
	bool previous = unifies_texts;
	unifies_texts = arguments[0] == boolean(true);
	return boolean(previous);
}

// replace_stringify can only fail for lack of memory.
static bool replace_stringify(void) {
	value json = get_property(js, global_object(js), new_atom(js, "JSON"));
	original_stringify = get_property(js, json, new_atom(js, "stringify"));
	return set_property(js, json, "stringify", new_function(js, stringify, "stringify", 3, 0, 0)) >= 0 &&
	       set_property(js, global_object(js), "unifyTexts", new_function(js, unify_texts, "unifyTexts", 1, 0, 0)) >= 0;
}
