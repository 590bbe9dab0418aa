/// <reference path="dynamo.d.ts" />

// A poll, such as {"votes":5}. Concurrent changes add up.

/** @typedef {{ votes: number }} Poll */

/**
 * Two clients have read base, and have written older and newer. base is undefined for a new key.
 * @type {Dynamo.Merge3<Poll>}
 */
export function merge3(base = { votes: 0 }, older, newer) {
  const votes = votesOf(older) + votesOf(newer) - votesOf(base)
  return mergeFields([older, newer], base, { votes }) // merges all other fields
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
  // If merge3 throws, nothing is lost: readers get both polls.
  if (!Number.isSafeInteger(poll.votes)) throw new Error('votes must be an integer')
  return poll.votes
}

// Every upload tests the resolver on these.
export const samples = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
export const operations = [{ add: 1 }, { add: -2 }]
