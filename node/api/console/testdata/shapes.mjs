// Passes large values of awkward shapes to each function of the console that reads a user's text, on a stub of a page.
// It prints the calls that take too much CPU time. A linear one takes a fraction of the limit, and a quadratic one minutes.
const element = () => new Proxy({}, { get: (target, name) => target[name] ?? (() => {}) });
const storage = { getItem: () => null };
Object.assign(globalThis, {
  location: { origin: '', pathname: '/' },
  sessionStorage: storage,
  document: { createElement: element, addEventListener() {} },
});
const [api, json, ui, { keyTable }, captions, laws, lines] = await Promise.all(
  ['api', 'json', 'ui', 'keytable', 'captions', 'laws', 'lines'].map((name) => import(`../files/${name}.js`)),
);

const size = Number(process.argv[2]);
const limitSeconds = 5;
const fill = (unit) => unit.repeat(size / unit.length);
const note = (text) => JSON.stringify({ note: text });
const shapes = {
  spaces: note(`a${fill(' ')}b`),
  'plain spaces': `a${fill(' ')}b`,
  'plain lines': `a${fill('\n ')}b`,
  escapes: note(fill('"\u200b')),
  brackets: fill('[a='),
  'long name': JSON.stringify({ [fill(' ') + 'a']: 1 }),
  'long number': `{"n":0.${fill('1')}}`,
  deep: '{"a":['.repeat(size / 8) + ']}'.repeat(size / 8),
  wide: JSON.stringify(Object.fromEntries(Array.from({ length: size / 10 }, (_, i) => [`f${i}`, 0]))),
  'tiny elements': `{"a":[${fill('0,')}0]}`,
};

const valueOf = (text) => ({ bytes: api.utf8(text), type: '', time: '', deleted: false });
const entry = { key: 'k', size, time: new Date().toISOString(), sibling_count: 1 };
const views = {
  'table of keys': (text) => keyTable('app', [{ entry, values: [valueOf(text)] }]),
  value: (text) => ui.valueView(valueOf(text)),
  'Yjs document': (text) => ui.valueView({ ...valueOf(''), document: text }),
  gist: (text) => ui.gist(valueOf(text)),
  editor: (text) => json.compact(json.pretty(text.slice(0, size)) ?? text),
  'line ends': (text) => lines.withLineEnds(`new\n${text}!`, text.replaceAll('\n', '\r\n')),
  key: (text) => api.keyText(api.encodeKey(api.utf8(text))),
  samples: laws.samplesOf,
  change: (text) => captions.captionOfChange({ diff: [{ path: text, before: text, after: `${text}!` }] }),
  excerpt: (text) => captions.captionOfExcerpt(valueOf(text), [valueOf(`${text}!`)]),
};

function measure(name, call) {
  const start = process.cpuUsage();
  call();
  const seconds = process.cpuUsage(start).user / 1e6;
  if (seconds < limitSeconds) return;
  console.log(`${name}: ${seconds} s`);
  process.exit(1);
}

for (const [shape, text] of Object.entries(shapes)) {
  for (const [view, draw] of Object.entries(views)) measure(`${view} with ${shape}`, () => draw(text));
}
const siblings = Array.from({ length: 200 }, (_, i) => valueOf(note('x'.repeat(size / 10) + i)));
measure('captions of many siblings', () => siblings.forEach((value) => captions.captionOfExcerpt(value, siblings)));
