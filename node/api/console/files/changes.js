// The changes behind a key's value: the steps of its merge, and its latest writes. The node formats all values as
// text, because JSON.parse would round large numbers.
import { h, panel, table, badge, since, count, plural } from './ui.js';
import { nameOf } from './lineage.js';

/** @typedef {import('./key.js').Look} Look */

/** @param {Api.ExplainValue} value */
const preview = (value, none = 'deleted') => (value.deleted ? h('span.soft', none) : h('code', value.preview));

/** @param {Api.Difference} difference */
function line({ path, before, after }) {
  const change = !before ? h('ins', `added ${after}`) : !after ? h('del', `removed ${before}`) : `${before} → ${after}`;
  return h('li', path && h('b', `${path}: `), h('span', change));
}

/**
 * The differences of a value from its base, or the value itself if the base is unknown.
 * @param {Api.ExplainValue} value
 * @param {Api.ExplainValue} [base]
 */
function change(value, base) {
  if (!base || value.deleted) return preview(value);
  return differences(value);
}

/** @param {Api.Differences} changed */
export function differences({ diff, diff_omitted: omitted }) {
  if (!diff) return h('span.soft', 'no change');
  return h('ul.diff.mono', diff.map(line), !!omitted && h('li.soft', `and ${count(omitted)} more`));
}

/** What a resolver has printed, if anything. @param {string | undefined} output */
export const resolverOutput = (output) =>
  output && h('div.output', h('h3', 'Output of the resolver'), h('pre', { tabindex: 0 }, output));

/** The base and each side's change, for each call of the resolver. @param {Look} look */
export function mergePanel({ explained, lineage }) {
  const { steps, steps_omitted: omitted = 0 } = explained.changes ?? {};
  const outputWithoutSteps = resolverOutput(explained.result.merge?.output);
  if (!steps) return outputWithoutSteps ? panel('Merge', outputWithoutSteps) : null;
  const name = (/** @type {Api.ExplainValue} */ value) => nameOf(lineage, explained.actors, value.dots ?? []);
  /** @param {Api.Step} step @param {number} i */
  const draw = ({ base, sides, result, output }, i) => [
    steps.length > 1 && h('h3', `Step ${omitted + i + 1}`),
    base
      ? h('p', h('b', 'Base', base.dots && ` ${name(base)}`), ': ', preview(base, 'no value'))
      : h('p', 'There is no base: the resolver got only these two values.'),
    h(
      'div.cards.sides',
      sides.map((side) => h('div.card', h('h3', base && 'Change in ', name(side)), change(side, base))),
      h('div.card', h('h3', 'Result'), result ? change(result, base) : h('p.bad', 'The merge failed.')),
    ),
    resolverOutput(output),
  ];
  return panel('Merge', omitted > 0 && h('p.soft', `${plural(omitted, 'earlier step')} not shown.`), steps.map(draw));
}

/** The latest writes. On a busy key, they are the inputs of the checkpoint. @param {Look} look */
export function writesPanel({ explained, lineage }) {
  if (explained.changes_hidden)
    return panel('Changes', h('p.soft', 'Earlier values and changes require a token with the role admin.'));
  const writes = explained.changes?.writes;
  if (!writes) return null;
  const row = (/** @type {Api.Write} */ { kind, time, base, value }) => [
    [h('b', nameOf(lineage, explained.actors, value.dots ?? [])), ' ', kind !== 'write' && badge('soft', kind)],
    change(value, base),
    since(time),
  ];
  const columns = [['Version'], ['Change'], ['Written', 'num']];
  return panel(
    'Latest writes',
    h('div.writes', table('Latest writes, newest first', columns, writes.map(row))),
    h('p.soft', 'A change is shown against the value that its client had, if that is known.'),
  );
}
