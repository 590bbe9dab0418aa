// A poll, such as {"votes":5}. Concurrent changes add up.
//
// The build bundles this file and its imports into merge.js, so it may use libraries from npm.

interface Poll {
  votes: number
}

/** Two clients have read base, and have written older and newer. base is undefined for a new key. */
export function merge3(base: Poll = { votes: 0 }, older: Poll, newer: Poll): Poll {
  const votes = older.votes + newer.votes - base.votes
  return mergeFields([older, newer], base, { votes }) // merges other fields, but throws if both changed an array
}

/** Clients can send any JSON. The store calls this for each PUT. */
function validate(poll: Poll): void {
  if (!Number.isSafeInteger(poll.votes)) throw new Error('votes must be an integer')
}
merge3.validate = validate

// A delete counts as a change to this value, so it removes the votes that it has seen.
export const empty: Poll = { votes: 0 }

/** Runs the body of a POST. Remove this function if clients only read and write whole values. */
export function update(poll: Poll = { votes: 0 }, operation: { add: number }): Poll {
  if (!Number.isSafeInteger(operation.add)) throw new Error('expected {"add":integer}')
  validate(poll)
  return { ...poll, votes: poll.votes + operation.add }
}

// Every upload tests the resolver on these.
export const samples: Poll[] = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
export const operations = [{ add: 1 }, { add: -2 }]
