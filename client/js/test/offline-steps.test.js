// The pure steps of offline/state.ts in random orders: tabs with outdated states, lost requests and responses,
// refusals, and another client that edits and deletes. TEST_SEED is the first seed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DynamoError, FinalRefusal } from '../dist/errors.js';
import * as steps from '../dist/offline/state.js';
import { Value } from '../dist/value.js';
import { VirtualClock } from './simulation/clock.js';
import { randomOf } from './simulation/random.js';

const SEEDS = 200;
const STEPS = 120;

/** A key whose value counts each edit by its name. It sums these counts, so one that is repeated or taken back shows. */
class Store {
  counts = null;
  version = 0;
  /** How often each edit has been added, less how often it has been taken back. Deletes do not change it. */
  totals = {};
  receipts = new Set();

  read() {
    const bytes = this.counts ? Buffer.from(JSON.stringify(this.counts)) : undefined;
    return new Value({ etag: bytes && `"${this.version}"` }, bytes);
  }

  set(counts) {
    this.counts = counts;
    this.version++;
  }

  /** Returns the error of a request, if it has one. */
  serve({ base, isEmpty, sent: { value, idempotencyKey, ifAbsent, ifMatch } }) {
    if (this.receipts.has(idempotencyKey)) return undefined;
    const hasFailed = value === null ? ifMatch !== this.read().etag : ifAbsent && this.counts;
    if (hasFailed) return new FinalRefusal('precondition_failed', '', 412);
    if (!isEmpty && !this.counts) return new DynamoError('precondition_failed', '', 412);
    if (value?.includes('bad')) return new DynamoError('operation_refused', '', 422);
    this.receipts.add(idempotencyKey);
    if (value === null) return this.set(null);
    const [before, after] = [JSON.parse(base) ?? {}, JSON.parse(value)];
    const counts = { ...this.counts };
    for (const name of Object.keys({ ...before, ...after })) {
      const added = (after[name] ?? 0) - (before[name] ?? 0);
      if (added === 0) continue;
      counts[name] = (counts[name] ?? 0) + added;
      this.totals[name] = (this.totals[name] ?? 0) + added;
    }
    return this.set(counts);
  }
}

function run(clock, seed) {
  const { below, pick } = randomOf(seed);
  const store = new Store();
  const hasDeletes = seed % 2 === 0;
  let state = steps.initialState(null);
  const save = (next) => (state = steps.decodeState('k', JSON.stringify(steps.nextRevision(next, state.revision))));
  const tabs = [{ state }, { state }, { state }];
  const edits = [];
  const reported = [];
  /** The edits that a user has deleted, which therefore need not arrive. */
  const withdrawn = new Set();
  let keys = 0;

  const draft = (tab, value) => {
    save(steps.addDraft(state, { origin: tab.state, empty: null, value, edits: 1 }, () => `key/${++keys}`));
    tab.state = state;
  };
  const shownIn = (tab) => JSON.parse(steps.localValue(tab.state)) ?? {};
  const edit = (tab, bad) => {
    const name = `e${edits.length}`;
    edits.push({ name, buildsOn: Object.keys(shownIn(tab)).filter((other) => other.startsWith('e')) });
    draft(tab, JSON.stringify({ ...shownIn(tab), bad, [name]: 1 }));
  };
  const remove = (tab) => {
    for (const name of Object.keys(shownIn(tab))) withdrawn.add(name);
    draft(tab, null);
  };
  const dismiss = (tab) => {
    reported.push(...tab.state.refused);
    save(steps.dismiss(state, tab.state.refused));
  };
  let inFlight;
  const step = (fault) => {
    if (!inFlight) {
      const isIdle = steps.unsentEdits(state) === 0;
      save(isIdle ? steps.adoptRead(state, store.read(), null) : steps.startAttempt(state, store.read(), clock.now));
      inFlight = state.sent && state;
      return;
    }
    let error = fault === 'lost request' ? undefined : store.serve(inFlight);
    if (fault) error = new DynamoError('unreachable', '', 0, true);
    save(error ? steps.afterFailure(state, state.sent, error) : steps.acknowledge(state, state.sent));
    inFlight = undefined;
    clock.now += 30000;
  };
  const weightedActions = [
    [8, (tab) => edit(tab)],
    [1, (tab) => edit(tab, 1)],
    [8, (tab) => (tab.state = state)],
    [12, () => step()],
    [2, () => step(pick(['lost request', 'lost response']))],
    [1, dismiss],
    [1, () => store.counts && store.set({ ...store.counts, other: (store.counts.other ?? 0) + 1 })],
    [Number(hasDeletes), remove],
    [Number(hasDeletes), () => store.set(null)],
  ];
  const actions = weightedActions.flatMap(([weight, action]) => Array(weight).fill(action));
  for (let i = 0; i < STEPS; i++) actions[below(actions.length)](pick(tabs));
  for (let i = 0; inFlight || steps.unsentEdits(state) > 0; i++) {
    assert.ok(i < 10 * STEPS, 'the edits never end');
    step();
  }

  reported.push(...state.refused);
  const isIn = (name) => (refusal) => JSON.parse(refusal.value)?.[name];
  assert.ok(!store.totals.other, 'a change of the other client was repeated or taken back');
  for (const { name, buildsOn } of edits) {
    const total = store.totals[name] ?? 0;
    assert.ok(total === 0 || total === 1, `${name} counts ${total} times`);
    assert.ok(total === 1 || withdrawn.has(name) || reported.some(isIn(name)), `${name} is lost without a report`);
    const missing = buildsOn.filter((earlier) => !store.totals[earlier] && !withdrawn.has(earlier));
    assert.ok(total === 0 || missing.length === 0, `${name} is stored without ${missing}`);
  }
}

test('each edit counts once or is reported, in any order of the steps', (t) => {
  const clock = new VirtualClock(t);
  const firstSeed = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));
  for (let seed = firstSeed; seed < firstSeed + Number(process.env.OFFLINE_SEEDS ?? SEEDS); seed++) {
    try {
      run(clock, seed);
    } catch (cause) {
      throw new Error(`failed with TEST_SEED=${seed}: ${cause.message}`, { cause });
    }
  }
});

test('tabs that keep editing at once make one change each, and each sees its latest edit', () => {
  let state = steps.initialState('{}');
  const tabs = ['a', 'b', 'c'].map((name) => ({ name, origin: state }));
  for (let count = 1; count <= 10; count++) {
    for (const tab of tabs) {
      const value = JSON.stringify({ [tab.name]: count });
      state = steps.addDraft(state, { origin: tab.origin, empty: '{}', value, edits: 1 }, () => `${tab.name}/${count}`);
      tab.origin = state;
      assert.equal(steps.localValue(state), value);
    }
  }
  assert.deepEqual([state.forks.length, steps.unsentEdits(state)], [2, 30]);
});

test('an edit that meets the refusal of a creation from before loaded is refused too', () => {
  const store = new Store();
  store.set({ other: 1 });
  let keys = 0;
  const add = (state, draft) => steps.addDraft(state, { empty: null, edits: 1, ...draft }, () => `key/${++keys}`);
  const blank = steps.initialState(null);
  const origin = add(blank, { origin: blank, value: '{"a":1}', isBeforeLoad: true });
  const edited = add(steps.startAttempt(origin, store.read(), 0), { origin, value: '{"a":2}' });
  const { sent, refused } = steps.startAttempt(edited, store.read(), 0);
  assert.deepEqual([sent, refused.map(({ value }) => value)], [undefined, ['{"a":2}']]);
});
