import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

import './helpers.js' // defines the globals of the store, such as mergeFields
import { merge3 } from './merge.js'

// The tests read their values from the directory samples, so they work for any merge3.
const sample = name => JSON.parse(readFileSync(new URL(`samples/${name}.json`, import.meta.url), 'utf8'))

test('both changes count', () => {
  assert.deepEqual(merge3(sample('ancestor'), sample('a'), sample('b')), sample('merged'))
})

test('two clients create the key', () => {
  assert.doesNotThrow(() => merge3(undefined, sample('a'), sample('b')))
})
