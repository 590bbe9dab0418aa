// JSON as text. JSON.parse rounds large numbers and reorders fields, so these functions work on tokens.

/** Deeper levels are not indented further, so that the output stays proportional to the input. */
const maxIndent = 40;

/** Splits JSON into tokens. Returns null for other text. @param {string} text */
function tokensOf(text) {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const tokens = text.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]|[^\s{}[\]:,"]+/g) ?? [];
  // Escapes such as \u00fc become readable characters.
  return tokens.map((token) => (token.includes('\\') ? JSON.stringify(JSON.parse(token)) : token));
}
/** @param {string | undefined} token */
const opens = (token) => token === '{' || token === '[';
/** @param {string | undefined} token */
const closes = (token) => token === '}' || token === ']';

/** Removes white space from JSON. Returns null for other text. @param {string} text */
export const compact = (text) => tokensOf(text)?.join('') ?? null;

/** Indents JSON. Returns null for other text. @param {string} text */
export function pretty(text) {
  const tokens = tokensOf(text);
  if (!tokens) return null;
  let depth = 0;
  let out = '';
  for (const [i, token] of tokens.entries()) {
    const previous = tokens[i - 1];
    if (closes(token)) depth--;
    const startsLine = closes(token) ? !opens(previous) : opens(previous) || previous === ',';
    if (startsLine) out += '\n' + '  '.repeat(Math.min(depth, maxIndent));
    out += token === ':' ? ': ' : token;
    if (opens(token)) depth++;
  }
  return out;
}

/**
 * Returns the fields of a JSON object, each as compact JSON, or null for other text.
 * @param {string} text
 * @returns {Map<string, string> | null}
 */
export function fieldsOf(text) {
  const tokens = tokensOf(text);
  if (tokens?.[0] !== '{') return null;
  const fields = new Map();
  let depth = 0;
  let name = 1; // the position of the current field's name
  for (const [i, token] of tokens.entries()) {
    const endsField = depth === 1 && i > name && (token === ',' || token === '}');
    if (endsField) {
      fields.set(JSON.parse(tokens[name]), tokens.slice(name + 2, i).join(''));
      name = i + 1;
    }
    if (opens(token)) depth++;
    if (closes(token)) depth--;
  }
  return fields;
}
