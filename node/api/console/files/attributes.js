// The deadline and metadata of a value: display and form fields.
import { Problem } from './api.js';
import { h } from './ui.js';

/** @typedef {import('./api.js').Value} Value */
/** @typedef {import('./api.js').Attributes} Attributes */

/** @param {Value} value */
export function attributesView({ expires, meta = {} }) {
  const entries = Object.entries(meta);
  return [
    expires && h('p.soft', `Expires ${new Date(expires).toLocaleString()}`),
    entries.length > 0 &&
      h(
        'ul.metadata',
        { 'aria-label': 'Metadata' },
        entries.map(([name, text]) => h('li', h('b', name), `: ${text}`)),
      ),
  ];
}

/**
 * Attributes for a write that keeps those of a value. A PUT does not inherit them.
 * @param {Pick<Value, 'expires' | 'meta'>} value
 * @param {{clockOffset: number}} reading
 * @returns {Attributes}
 */
export function keptAttributes({ expires, meta }, { clockOffset }) {
  if (!expires) return { ttl: '0', meta };
  const seconds = Math.ceil((Date.parse(expires) - Date.now() - clockOffset) / 1000);
  // The write would vanish at once, together with whatever it replaces.
  if (seconds < 1)
    throw new Problem(0, { detail: 'The deadline of this value has passed. Save it with a new time to live.' });
  return { ttl: String(seconds), meta };
}

/**
 * The attributes of a merge by hand: the latest deadline, and all metadata. Of fields with one name, the newest counts.
 * @param {Value[]} siblings
 * @returns {Pick<Value, 'expires' | 'meta'>}
 */
function mergedAttributes(siblings) {
  const values = siblings.filter((s) => !s.deleted).sort((a, b) => Date.parse(a.time) - Date.parse(b.time));
  const deadline = Math.max(...values.map((s) => (s.expires ? Date.parse(s.expires) : Infinity)));
  return {
    expires: Number.isFinite(deadline) ? new Date(deadline).toISOString() : undefined,
    meta: Object.fromEntries(values.flatMap((s) => Object.entries(s.meta ?? {}))),
  };
}

/** The attributes of what a read has shown. @param {Pick<import('./api.js').Reading, 'status' | 'siblings'>} reading */
export const attributesOf = ({ status, siblings }) =>
  status === 200 ? { expires: siblings[0].expires, meta: siblings[0].meta } : mergedAttributes(siblings);

/** Whether a read has found a value or siblings. @param {{status: number}} reading */
export const hasValue = ({ status }) => status === 200 || status === 300;

/** @param {string} line */
function parseMetadataLine(line) {
  const match = /^\s*([\w!#$%&'*+.^`|~-]+)\s*:(.*)$/s.exec(line);
  if (!match) throw new Problem(0, { detail: `Write metadata as "name: value", not "${line}".` });
  return [match[1], match[2].trim()];
}

/**
 * Form fields, and functions that return their content.
 * @param {Pick<Value, 'expires' | 'meta'>} value
 * @param {{status: number, clockOffset: number}} reading
 */
export function attributeFields(value, reading) {
  const exists = hasValue(reading);
  const kept = reading.status === 300 ? 'longest of the siblings' : 'unchanged';
  const ttl = h('input', { name: 'ttl', size: 18, placeholder: exists ? kept : 'keyspace default' });
  const lines = Object.entries(value.meta ?? {}).map(([name, text]) => `${name}: ${text}`);
  const meta = h('textarea.metadata', {
    name: 'meta',
    placeholder: 'name: value, one per line',
    spellcheck: 'false',
    value: lines.join('\n'),
  });
  const fields = [
    h('p.row', h('label', 'Time to live ', ttl), h('span.soft', 'Such as 30m or 24h. 0 means no expiry.')),
    h('label', 'Metadata', meta),
  ];
  const keepsMetadata = () => meta.value === lines.join('\n');
  const typedMetadata = () => {
    const filled = meta.value.split('\n').filter((line) => line.trim());
    return Object.fromEntries(filled.map(parseMetadataLine));
  };
  /** @param {typeof value} replaced has the attributes for the fields that the user has left alone */
  const entered = (replaced) => ({
    ttl: ttl.value.trim() || (exists ? keptAttributes(replaced, reading).ttl : ''),
    meta: keepsMetadata() ? replaced.meta : typedMetadata(),
  });
  /**
   * The same for a write that can meet unseen ones: it must have no say in what the user has left alone.
   * @param {typeof value} replaced
   */
  const edited = (replaced) => {
    const keepsDeadline = !ttl.value.trim();
    const deadline = replaced.expires ? `ttl=${Math.floor(Date.parse(replaced.expires) / 1000)}` : 'ttl';
    const keep = [keepsDeadline && deadline, keepsMetadata() && 'meta'].filter(Boolean).join(', ');
    return { ...entered(replaced), ...(keepsDeadline && { ttl: '' }), keep };
  };
  return { fields, entered, edited };
}
