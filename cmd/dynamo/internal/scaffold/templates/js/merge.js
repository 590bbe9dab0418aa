/// <reference path="dynamo.d.ts" />

// A poll, such as {"votes":5}. Concurrent changes add up.

/** @typedef {{ votes: number }} Poll */

/**
 * Two clients have read base, and have written older and newer. base is undefined for a new key.
 * @type {Dynamo.Merge3<Poll>}
 */
export function merge3(base = { votes: 0 }, older, newer) {
  const votes = older.votes + newer.votes - base.votes
  return mergeFields([older, newer], base, { votes }) // merges other fields, but throws if both changed an array
}

/**
 * Clients can send any JSON. The store calls this for each PUT.
 * @param {Poll} poll
 */
function validate(poll) {
  if (!Number.isSafeInteger(poll.votes)) throw new Error('votes must be an integer')
}
merge3.validate = validate

// A delete counts as a change to this value, so it removes the votes that it has seen.
export const empty = { votes: 0 }

/**
 * Runs the body of a POST. Remove this function if clients only read and write whole values.
 * @type {Dynamo.Update<Poll, { add: number }>}
 */
export function update(poll = { votes: 0 }, operation) {
  if (!Number.isSafeInteger(operation.add)) throw new Error('expected {"add":integer}')
  validate(poll)
  return { ...poll, votes: poll.votes + operation.add }
}

// Every upload tests the resolver on these.
export const samples = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
export const operations = [{ add: 1 }, { add: -2 }]
