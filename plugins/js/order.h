// order.h gives the objects of a JSON text one order of fields, so that equal data looks equal to a script.
//
// Results are written with sorted fields, and a client's value is stored as written. Both can be arguments of one
// call. A script that compares JSON.stringify(older) with JSON.stringify(base) would take that for a change.
//
// The order is by name, unless a constant of the script has the same names. In
//
//	merge3(base = { title: '', done: false }, older, newer)
//
// the script compares its arguments with that constant, so they must have title before done too.
//
// This file is part of engine.c, and uses its buffer out.

// members is a stack with the fields of the objects that are being read. Its upper third is scratch space for sort.
static struct {
	field *at;
	size_t count, capacity;
} members;

static bool push_member(text name, text source) {
	if (3 * members.count + 3 > 2 * members.capacity) {
		size_t capacity = 2 * members.capacity + 64;
		field *more = reallocate(members.at, capacity * sizeof *more);
		if (!more)
			return fail_memory(), false;
		members.at = more, members.capacity = capacity;
	}
	members.at[members.count++] = (field){name, .source = source};
	return true;
}

// read_escape returns the UTF-16 unit of the escape at *at, and advances past it.
static uint32_t read_escape(const char **at, const char *end) {
	const char *p = *at + 1;
	uint32_t unit = (unsigned char)*p++;
	if (unit == 'u' && end - p >= 4) {
		unit = 0;
		for (const char *stop = p + 4; p < stop; p++)
			unit = unit << 4 | ((*p + (*p > '9' ? 9 : 0)) & 15);
	} else {
		unit = unit == 'b' ? '\b' : unit == 't' ? '\t' : unit == 'n' ? '\n' : unit == 'f' ? '\f' : unit == 'r' ? '\r' : unit;
	}
	*at = p;
	return unit;
}

// put_utf8 writes a code point at to, and returns its end.
static char *put_utf8(char *to, uint32_t c) {
	int more = (c >= 0x80) + (c >= 0x800) + (c >= 0x10000);
	*to++ = more ? 0xff80 >> more | c >> 6 * more : c;
	while (more--)
		*to++ = 0x80 | (c >> 6 * more & 0x3f);
	return to;
}

static bool has_backslash(text t) {
	for (; t.size >= 8; t.at += 8, t.size -= 8) {
		uint64_t word = load_word(t.at) ^ LOW_BITS * '\\';
		if ((word - LOW_BITS) & ~word & HIGH_BITS)
			return true;
	}
	while (t.size && *t.at != '\\')
		t.at++, t.size--;
	return t.size;
}

// unescape returns the UTF-8 of the text between the quotes of a string.
static text unescape(text t) {
	char *start = has_backslash(t) ? checked_allocate(2 * t.size) : 0, *to = start;
	if (!start)
		return t;
	for (const char *p = t.at, *end = p + t.size; p < end;) {
		if (*p != '\\' || p + 1 == end) {
			*to++ = *p++;
			continue;
		}
		uint32_t c = read_escape(&p, end);
		const char *after = p;
		if (c >> 10 == 0xd800 >> 10 && end - p >= 6 && *p == '\\') {
			uint32_t low = read_escape(&after, end);
			if (low >> 10 == 0xdc00 >> 10)
				c = 0x10000 + ((c & 0x3ff) << 10 | (low & 0x3ff)), p = after;
		}
		to = put_utf8(to, c);
	}
	return (text){start, to - start};
}

// constant is an object literal of the script. Its fields are sorted, and the source of each is one byte: its
// position in the literal.
typedef struct constant {
	struct constant *next;
	size_t count;
	field fields[];
} constant;

enum { MAX_CONSTANT_FIELDS = 255, CONSTANT_BUCKETS = 256 };

static constant *constants[CONSTANT_BUCKETS];

// constants_like returns the list that can have a constant with the names of n sorted fields.
static constant **constants_like(const field *f, size_t n) {
	text first = f->name, last = f[n - 1].name;
	size_t hash = 31 * first.size + last.size + (first.size ? 7 * *first.at : 0) + (last.size ? 17 * *last.at : 0);
	return &constants[hash % CONSTANT_BUCKETS];
}

// has_names reports whether n sorted fields have the names of c. A name may be repeated.
static bool has_names(const constant *c, const field *f, size_t n) {
	size_t i = 0;
	for (size_t k = 0; k < c->count; k++) {
		size_t before = i;
		while (i < n && equal(f[i].name, c->fields[k].name))
			i++;
		if (i == before)
			return false;
	}
	return i == n;
}

static const constant *find_constant(const field *f, size_t n) {
	const constant *c = *constants_like(f, n);
	while (c && !has_names(c, f, n))
		c = c->next;
	return c;
}

// order_members orders the top of members, from first on. It is stable, because the last field of a name counts.
static void order_members(size_t first) {
	field *f = members.at + first;
	size_t n = members.count - first;
	sort(f, n, f + n);
	const constant *c = find_constant(f, n);
	if (!c)
		return;
	for (size_t i = 0, k = 0; i < n; i++) {
		k += !equal(f[i].name, c->fields[k].name);
		f[i].name = c->fields[k].source;
	}
	sort(f, n, f + n);
}

// rewrite_members orders the members from first on, and their text. It reports whether that has changed.
static bool rewrite_members(size_t first) {
	char *start = (char *)members.at[first].source.at;
	order_members(first);
	size_t i = first + 1;
	while (i < members.count && members.at[i - 1].source.at < members.at[i].source.at)
		i++;
	if (i == members.count)
		return false;
	size_t before = out.size;
	for (i = first; i < members.count; i++)
		put(members.at[i].source.at, members.at[i].source.size), put_byte(',');
	if (!failed())
		__builtin_memcpy(start, out.at + before, out.size - before - 1);
	out.size = before;
	return true;
}

// ordering is the state of order_fields.
typedef struct {
	const char *end;
	bool has_escapes;
	bool has_choice;      // an object has several fields
	bool has_changed;     // the text has changed
	bool has_long_number; // a number has an exponent or more than 15 bytes. Noting that saves a second pass
} ordering;

static const char *order_object(ordering *o, const char *p, int depth);

// order_value orders the objects from p on, and returns the comma or the bracket after the value at p. It leaves
// objects as they are that are nested too deeply for a result.
static const char *order_value(ordering *o, const char *p, int depth) {
	const char *end = o->end;
	for (int open = 0; p < end; p++) {
		char c = *p, bracket = c | 0x20;
		if (c == '"') {
			p = skip_string(p, end) - 1;
		} else if (is_digit(c)) {
			const char *from = p;
			while (is_digit(p[1]) || p[1] == '.')
				p++;
			o->has_long_number |= p - from >= 15 || (p[1] | 0x20) == 'e';
		} else if (c == '{' && depth < MAX_DEPTH) {
			p = order_object(o, p + 1, depth + 1);
		} else if (bracket == '{') {
			open++;
		} else if (bracket == '}' ? !open-- : c == ',' && !open) {
			return p;
		}
	}
	return end;
}

// order_object orders the object whose first field is at p, and returns its closing brace.
static const char *order_object(ordering *o, const char *p, int depth) {
	const char *end = o->end;
	size_t first = members.count;
	for (const char *start = p;; start = ++p) {
		while (p < end && is_space(*p))
			p++;
		if (p == end || *p != '"')
			break;
		const char *colon = skip_string(p, end);
		text name = {p + 1, colon - p - 2};
		p = order_value(o, colon, depth);
		const char *stop = p;
		while (p < end && *p != ',' && is_space(stop[-1])) // the indentation of the brace stays at the end
			stop--;
		if (p == end || !push_member(o->has_escapes ? unescape(name) : name, (text){start, stop - start}) || *p != ',')
			break;
	}
	if (members.count - first > 1) {
		o->has_choice = true;
		o->has_changed |= rewrite_members(first);
	}
	members.count = first;
	return p;
}

// order_fields orders all objects of a JSON text in place, which a zero byte must follow. It only exchanges whole
// fields, so the size stays the same, and an invalid text stays invalid.
static ordering order_fields(char *json, size_t size) {
	ordering o = {.end = json + size, .has_escapes = has_backslash((text){json, size})};
	order_value(&o, json, 0);
	return o;
}

// The rest of this file finds the constants in the text of a script. It is not a JavaScript parser, and may take a
// comment for code. That is harmless, because any order is right as long as all arguments get the same one.

enum { MAX_CONSTANT_DEPTH = 20 };

typedef struct {
	const char *at, *end; // there is a zero byte at end
	bool records;
} source;

// peek skips spaces and comments, and returns the next byte.
static char peek(source *s) {
	for (; s->at < s->end; s->at++) {
		if (s->at[0] == '/' && s->at[1] == '/') {
			while (s->at + 1 < s->end && *s->at != '\n')
				s->at++;
		} else if (s->at[0] == '/' && s->at[1] == '*') {
			while (s->at + 1 < s->end && !(s->at[-1] == '*' && *s->at == '/'))
				s->at++;
		} else if (!is_space(*s->at)) {
			break;
		}
	}
	return *s->at;
}

static bool take(source *s, char c) { return peek(s) == c && ++s->at; }

static bool is_quote(char c) { return c == '"' || c == '\'' || c == '`'; }

// read_token reads a word, a number or a string. Its result has no address if there is none.
static text read_token(source *s) {
	bool is_nested = peek(s) == '\\' && s->at[1] == '"'; // JSON inside a string with double quotes
	const char *start = s->at += is_nested;
	if (is_quote(*start)) {
		for (s->at++; s->at < s->end && *s->at != '\n'; s->at++) {
			if (*s->at == *start)
				return (text){start + 1, s->at++ - start - 1 - is_nested};
			s->at += !is_nested && *s->at == '\\' && s->at + 1 < s->end;
		}
		return (text){0};
	}
	for (char c; c = *s->at, is_digit(c) || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c & 0x80 || c == '_' || c == '$' || c == '.' || c == '-' || c == '!';)
		s->at++;
	return (text){s->at > start ? start : 0, s->at - start};
}

// add_constant records the members from first on, unless an earlier constant has the same names.
static void add_constant(size_t first) {
	size_t n = members.count - first;
	constant *c = checked_allocate(sizeof *c + n * sizeof(field) + n);
	if (!c)
		return;
	char *positions = (char *)(c->fields + n);
	for (size_t i = 0; i < n; i++) {
		positions[i] = i;
		c->fields[i] = (field){members.at[first + i].name, .source = {positions + i, 1}};
	}
	c->count = n;
	sort(c->fields, n, members.at + members.count);
	if (!find_constant(c->fields, n))
		c->next = *constants_like(c->fields, n), *constants_like(c->fields, n) = c;
}

static bool read_constant(source *s, int depth);

// read_constant_fields pushes the fields of an object literal, up to its closing brace.
static bool read_constant_fields(source *s, int depth) {
	for (int count = 0; !take(s, '}'); count++) {
		text name = read_token(s);
		if (!name.at || count == MAX_CONSTANT_FIELDS || !take(s, ':') || !read_constant(s, depth) || !push_member(unescape(name), name))
			return false;
		if (!take(s, ','))
			return take(s, '}');
	}
	return true;
}

// read_constant reads a value that consists of literals and of names that start with a capital, such as DEFAULT_SIZE.
static bool read_constant(source *s, int depth) {
	if (depth == MAX_CONSTANT_DEPTH)
		return false;
	if (take(s, '[')) {
		while (!take(s, ']')) {
			if (!read_constant(s, depth + 1))
				return false;
			take(s, ',');
		}
		return true;
	}
	if (take(s, '{')) {
		size_t first = members.count;
		bool is_constant = read_constant_fields(s, depth + 1);
		if (is_constant && s->records && members.count - first > 1)
			add_constant(first);
		members.count = first;
		return is_constant;
	}
	bool is_variable = *s->at >= 'a' && *s->at <= 'z';
	text t = read_token(s);
	return t.at && (!is_variable || equal(t, TEXT("true")) || equal(t, TEXT("false")) || equal(t, TEXT("null")));
}

// find_constants records the constant objects of a script, also those of JSON in strings. It leaves out other lists
// of objects, so that the order does not depend on the samples.
static void find_constants(const char *script, size_t size) {
	source s = {script, script + size, true};
	while (s.at < s.end) {
		const char *p = s.at;
		while (p < s.end && (*p | 0x20) != '{')
			p++;
		s.at = p;
		s.records = *p == '{' || (p > script && is_quote(p[-1]));
		read_constant(&s, 0);
	}
}
