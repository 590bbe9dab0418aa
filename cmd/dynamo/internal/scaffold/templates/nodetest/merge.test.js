import assert from 'node:assert/strict'
import { test } from 'node:test'

import './helpers.js' // defines the globals of the store, such as mergeFields
import { merge3 } from './merge.js'

test('both changes count', () => {
  assert.deepEqual(merge3({ votes: 5 }, { votes: 6, title: 'Lunch' }, { votes: 7 }), { votes: 8, title: 'Lunch' })
})

test('two clients create the key', () => {
  assert.deepEqual(merge3(undefined, { votes: 6 }, { votes: 7 }), { votes: 13 })
})
