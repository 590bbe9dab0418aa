// A poll, such as {"votes":5}. Concurrent changes add up.
//
// The build bundles this file and its imports into merge.js, so it may use libraries from npm.

interface Poll {
  votes: number
}

/** Two clients have read base, and have written older and newer. base is undefined for a new key. */
export function merge3(base: Poll = { votes: 0 }, older: Poll, newer: Poll): Poll {
  const votes = votesOf(older) + votesOf(newer) - votesOf(base)
  return mergeFields([older, newer], base, { votes }) // merges all other fields
}

/** Runs the body of a POST. Remove this function if clients only read and write whole values. */
export function update(poll: Poll = { votes: 0 }, operation: { add: number }): Poll {
  if (!Number.isSafeInteger(operation.add)) throw new Error('expected {"add":integer}')
  return { ...poll, votes: votesOf(poll) + operation.add }
}

function votesOf(poll: Poll): number {
  // Clients can send any JSON. If merge3 throws, nothing is lost: readers get both polls.
  if (!Number.isSafeInteger(poll.votes)) throw new Error('votes must be an integer')
  return poll.votes
}

// Every upload tests the resolver on these.
export const samples: Poll[] = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
export const operations = [{ add: 1 }, { add: -2 }]
