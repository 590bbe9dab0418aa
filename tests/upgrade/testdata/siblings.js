// This resolver takes all siblings, and keeps the greatest count.
export function merge(polls) {
  if (!polls.every((poll) => Number.isSafeInteger(poll.votes))) throw new Error('votes must be an integer')
  return { votes: Math.max(...polls.map((poll) => poll.votes)) }
}

export const samples = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
