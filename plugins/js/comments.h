// comments.h removes the comments from a script, so that order.h takes no text of theirs for an object literal.
//
// "//" and "/*" begin no comment inside a string, a template or a regular expression, so this file finds the ends of
// those. A slash begins a regular expression where an operand is expected, and the previous token tells that.
//
// This file is part of engine.c.

static bool is_word_byte(char c) { return is_digit(c) || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c & 0x80 || c == '_' || c == '$'; }

// is_one_of reports whether a list has a word. A space follows each word of the list.
static bool is_one_of(text word, const char *list) {
	for (const char *p = list; *p; p++) {
		if (*p != ' ')
			continue;
		if (equal(word, (text){list, p - list}))
			return true;
		list = p + 1;
	}
	return false;
}

// skip_line returns the line break after p, or end. It skips U+2028 and U+2029, which end a line too.
static const char *skip_line(const char *p, const char *end) {
	for (; p < end && *p != '\n' && *p != '\r'; p++)
		if (*p == '\xe2' && p[1] == '\x80' && (p[2] | 1) == '\xa9')
			return p + 3;
	return p;
}

// skip_comment returns the end of the comment at p, or p if there is none.
static const char *skip_comment(const char *p, const char *end) {
	if (p[1] == '/')
		return skip_line(p, end);
	if (p[1] != '*')
		return p;
	for (p += 2; p < end; p++)
		if (*p == '*' && p[1] == '/')
			return p + 2;
	return end;
}

// skip_quoted returns the end of the string whose opening quote is at p. For a template, p may also be at the brace
// that ends a substitution, and the result may be after the "${" that begins one.
static const char *skip_quoted(const char *p, const char *end, char quote) {
	for (p++; p < end; p += *p == '\\' ? 2 : 1) {
		if (*p == quote)
			return p + 1;
		if (quote == '`' ? *p == '$' && p[1] == '{' : *p == '\n' && p[-1] != '\r')
			return p + 1 + (quote == '`');
	}
	return end;
}

// skip_pattern returns the end of the regular expression at p.
static const char *skip_pattern(const char *p, const char *end) {
	bool is_in_class = false;
	for (p++; p < end; p += *p == '\\' ? 2 : 1) {
		if (*p == '\n' || (*p == '/' && !is_in_class))
			return p + 1;
		is_in_class = *p == '[' || (is_in_class && *p != ']');
	}
	return end;
}

// lexer has what the meaning of a slash or of a closing brace depends on.
typedef struct {
	text last, before_last; // tokens
	// brackets has a byte for each open bracket: '(', '{', HEAD_BRACKET or TEMPLATE_BRACKET.
	char *brackets;
	size_t depth;
	char closed; // the entry of brackets that was removed last
} lexer;

enum { HEAD_BRACKET = 'h', TEMPLATE_BRACKET = 't' }; // as in "if (" and "${"

static bool follows_keyword(const lexer *l, const char *keywords) {
	return l->last.size > 1 && !equal(l->before_last, TEXT(".")) && is_one_of(l->last, keywords);
}

static bool expects_operand(const lexer *l) {
	char first = *l->last.at, final = l->last.at[l->last.size - 1];
	if (is_word_byte(first))
		return follows_keyword(l, "await case default delete do else in instanceof new of return throw typeof void yield ");
	if (l->last.size > 1) // a string, a regular expression, a part of a template, ++ or --
		return final == '{';
	if (first == '.') // "1./2", but not ".../a/"
		return !is_digit(*l->before_last.at);
	return first == ')' ? l->closed == HEAD_BRACKET : first != ']';
}

// skip_token returns the end of the token at p, and notes its brackets.
static const char *skip_token(lexer *l, const char *p, const char *end) {
	char c = *p;
	if (is_word_byte(c)) {
		while (is_word_byte(*p))
			p++;
		return p;
	}
	if (c == '(' || c == '{')
		l->brackets[l->depth++] = c == '(' && follows_keyword(l, "if for while ") ? HEAD_BRACKET : c;
	else if (c == ')' || c == '}')
		l->closed = l->depth ? l->brackets[--l->depth] : 0;
	if (c == '`' || (c == '}' && l->closed == TEMPLATE_BRACKET)) {
		p = skip_quoted(p, end, '`');
		if (p[-1] == '{')
			l->brackets[l->depth++] = TEMPLATE_BRACKET;
		return p;
	}
	if (c == '"' || c == '\'')
		return skip_quoted(p, end, c);
	if (c == '/' && expects_operand(l))
		return skip_pattern(p, end);
	return p + 1 + ((c == '+' || c == '-') && p[1] == c);
}

// without_comments returns a copy of a script with a space for each comment. A zero byte follows both.
static text without_comments(const char *script, size_t size) {
	const char *p = script, *end = script + size;
	lexer l = {.last = TEXT(";"), .before_last = TEXT(";"), .brackets = checked_allocate(size + 1)};
	if (*p == '#' && p[1] == '!')
		p = skip_line(p, end);
	const char *copied = p;
	while (p < end && !failed()) {
		const char *next = *p == '/' ? skip_comment(p, end) : p;
		if (next > p) {
			put(copied, p - copied), put_byte(' ');
			copied = next;
		} else if ((unsigned char)*p <= ' ') {
			next++;
		} else {
			next = skip_token(&l, p, end);
			l.before_last = l.last, l.last = (text){p, next - p};
		}
		p = next;
	}
	release(l.brackets);
	put(copied, end - copied), put_byte(0);
	text code = take_output();
	return failed() ? TEXT("") : (text){code.at, code.size - 1};
}
