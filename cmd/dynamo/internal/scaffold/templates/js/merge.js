/// <reference path="dynamo.d.ts" />

// A poll, such as {"votes":5}. Concurrent changes add up.

/** @typedef {{ votes: number }} Poll */

/** @type {Dynamo.Merge<Poll>} */
export function merge(polls, { ancestor, isNew }) {
  const counts = polls.map(votesOf)
  // Without an ancestor, the changes are unknown. The largest count is the same in any order, and
  // also if a value is merged twice.
  const votes = ancestor || isNew ? counts[0] - (ancestor ? votesOf(ancestor) : 0) + counts[1] : Math.max(...counts)
  return mergeFields(polls, ancestor, { votes }) // keeps all other fields
}

/**
 * Runs the body of a POST. Remove this function if clients only read and write whole values.
 * @type {Dynamo.Update<Poll, { add: number }>}
 */
export function update(poll = { votes: 0 }, operation) {
  if (!Number.isSafeInteger(operation.add)) throw new Error('expected {"add":integer}')
  return { ...poll, votes: votesOf(poll) + operation.add }
}

/** @param {Poll} poll */
function votesOf(poll) {
  // If merge throws, nothing is lost: readers get all siblings.
  if (!Number.isSafeInteger(poll.votes)) throw new Error('votes must be an integer')
  return poll.votes
}

// Every upload tests the merge laws on these.
export const samples = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
export const operations = [{ add: 1 }, { add: -2 }]
